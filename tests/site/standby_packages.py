"""Installs Debian packages on a test's machine, also as the security update that only one server has got so far."""

from machines import Machine


def install_packages(server: Machine, files: str) -> None:
    server.run(f"DEBIAN_FRONTEND=noninteractive dpkg --install {files}")


def install_security_update(server: Machine, files: str, *changed: str) -> None:
    """Builds the packages of one source again, with a higher third number in their version and with these paths changed."""
    server.run(rf"""
        cd "$(mktemp -d)"
        for file in {files}; do
            package=$(dpkg-deb --field $file Package) version=$(dpkg-deb --field $file Version)
            dpkg-deb --raw-extract $file $package
            sed -i "s/$version/$(sed 's/[.]/.9/2' <<<$version)/g" $package/DEBIAN/control
            for path in {" ".join(changed)}; do [ ! -e $package$path ] || echo >> $package$path; done
            dpkg-deb --build -Z none $package /root/update-$package.deb
        done
    """)
    install_packages(server, "/root/update-*.deb")
    server.run("rm /root/update-*.deb")
