"""Installs Debian packages on a test's machine, also as the security update that only one server has got so far."""

from machines import Machine


def install_package(server: Machine, file: str) -> None:
    server.run(f"DEBIAN_FRONTEND=noninteractive dpkg --install {file}")


def install_security_update(server: Machine, file: str, *changed: str) -> None:
    """Builds a version of the package with a higher third number, in which these files have changed."""
    server.run(rf"""
        rm -rf update
        dpkg-deb --raw-extract {file} update
        sed -i -E 's/^(Version: [0-9]+[.][0-9]+[.])/\19/' update/DEBIAN/control
        for path in {" ".join(changed)}; do echo >> update/$path; done
        dpkg-deb --build -Z none update
    """)
    install_package(server, "update.deb")
