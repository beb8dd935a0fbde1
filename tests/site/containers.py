"""Docker's client and Docker Compose on Podman's engine, with images that are made of this machine's programs.

A test machine can change neither the kernel's settings nor its limits, so containers use the host's network and have no
cgroups. `.ci/long containers` fetches the programs.
"""

from database_servers import share
from machines import Machine

ENGINE_CONFIG = """[containers]
cgroups = "disabled"
pids_limit = 0
default_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]
[network]
network_backend = "netavark"
[engine]
cgroup_manager = "cgroupfs"
volume_path = "/var/lib/docker/volumes"
"""
ENGINE_UNIT = """[Service]
ExecStart=podman system service --time 0 unix:///run/docker.sock
ExecStartPost=sh -c 'until test -S /run/docker.sock; do sleep 0.1; done'
"""
# As in the official image, POSTGRES_USER is the only superuser, its password counts only at the first start, and only
# the socket needs no password.
START_POSTGRESQL = """#!/bin/sh -e
export PGDATA=/var/lib/postgresql/data
if [ "$(id -u)" = 0 ]; then
    install -d -o postgres -m 700 $PGDATA /var/run/postgresql
    exec /usr/bin/setpriv --reuid 999 --regid 999 --clear-groups "$0"
fi

if [ ! -e $PGDATA/PG_VERSION ]; then
    user=${POSTGRES_USER:-postgres}
    echo "$POSTGRES_PASSWORD" > /tmp/password
    initdb --no-sync --encoding UTF8 --username "$user" --pwfile /tmp/password --auth-local trust --auth-host scram-sha-256
    echo "CREATE DATABASE ${POSTGRES_DB:-$user}" | postgres --single postgres
fi
exec postgres
"""
# BusyBox, Debian's shell and PostgreSQL.
BASE_FILES = """
    mkdir -p etc bin usr/local/bin usr/share
    mkdir -m 1777 tmp
    postgresql=$(ls -dv /usr/lib/postgresql/* | tail -n 1)
    programs=(/bin/{busybox,sh} /usr/bin/{install,setpriv} $postgresql/bin/* $postgresql/lib/{plpgsql,dict_snowball}.so)
    libraries=$({ ldd "${programs[@]}" || true; } | grep -oP '/\\S+(?= \\(0x)' | sort -u)
    cp --dereference --parents "${programs[@]}" $libraries .
    cp --archive /usr/share/{postgresql,zoneinfo} usr/share
    ln -s $postgresql/bin/* usr/local/bin
    for applet in $(busybox --list); do [ -e "bin/$applet" ] || ln -s busybox "bin/$applet"; done
    printf 'root:x:0:0::/:/bin/sh\\npostgres:x:999:999::/:/bin/sh\\n' > etc/passwd
    printf 'root:x:0:\\npostgres:x:999:\\n' > etc/group
"""


def install_engine(server: Machine) -> None:
    share(server, "podman")
    share(server, "compose")
    server.write("/etc/containers/containers.conf", ENGINE_CONFIG)
    server.write("/etc/systemd/system/docker.service", ENGINE_UNIT)
    server.run("""
        for package in /mnt/podman/*.deb; do
            dpkg-deb --fsys-tarfile $package | tar -x -C / --keep-directory-symlink
        done
        mkdir -p /usr/local/lib/docker/cli-plugins /var/lib/docker/volumes
        ln -sf /mnt/compose/bin/docker-compose /usr/local/lib/docker/cli-plugins
        rm -f /usr/local/bin/docker
        ln -sf /mnt/compose/bin/docker /usr/bin

        # A container's overlay cannot lie on the machine's own overlay.
        mount --mkdir -t tmpfs none /var/lib/containers
        mount --mkdir -t tmpfs none /dev/shm
        systemctl start docker
    """)


def archive(image: str) -> str:
    return f"/mnt/{image.replace('/', '-').replace(':', '-')}.tar"


def publish(server: Machine, image: str, scripts: dict[str, str]) -> None:
    """Makes an image that runs its script /start. The shared directory takes the place of a registry."""
    directory = server.run("mktemp -d").strip()
    server.run(f"cd {directory}; chmod 755 .\n{BASE_FILES}")
    for path, text in scripts.items():
        server.run(f"install -D /dev/stdin {directory}{path}", stdin=text)

    settings = "--change 'CMD [\"/start\"]' --change 'ENV PATH=/usr/local/bin:/usr/bin:/bin' --change 'STOPSIGNAL 2'"
    server.run(f"""
        tar -C {directory} -c . | podman import {settings} - {image}
        rm -rf {directory} {archive(image)}
        podman save --output {archive(image)} {image}
        podman rmi {image}
    """)


def pull(server: Machine, image: str) -> None:
    server.run(f"podman load --input {archive(image)}")
