# Part of the scripts of both packages: contrib/package puts it in the place of their line `# setup.sh`.

# The service's user, the folder for the cluster's key, and the one for drop-ins.
make_user() {
    if ! getent passwd picored > /dev/null; then
        group=--user-group
        ! getent group picored > /dev/null || group='--gid picored'
        # shellcheck disable=SC2086 # two words
        useradd --system $group --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin picored
    fi
    [ -d /etc/picored ] || install -d -m 750 -g picored /etc/picored
    [ -d /etc/picored.d ] || install -d -m 755 /etc/picored.d
}

# A restart leaves DNS as it is. To stop and start the service would take this server out for a moment.
# Its argument is the command that controls services.
restart_after_upgrade() {
    "$1" try-restart picored.service || echo "picored: the service did not restart, see: journalctl -u picored"
}

# What to type next. Its argument is empty on the first installation.
say_next() {
    unit=/etc/systemd/system/picored.service program=/usr/local/bin/picored
    if [ -f "$unit" ]; then
        echo "picored: $unit was installed by hand and hides the service of this package."
        echo "    To use the package's: move your changes of it to \`systemctl edit picored\`, and the config to"
        echo "    /etc/picored.toml. Then: rm -f $unit ${unit%/*}/picored-apply*"
        echo "    and: systemctl daemon-reload && systemctl reenable picored && systemctl restart picored"
    elif [ -e "$program" ]; then
        echo "picored: $program was installed by hand and hides the program of this package: rm $program"
    elif [ ! -e /etc/picored.toml ]; then
        echo "picored: next, run: picored init"
    elif [ -z "$1" ]; then
        echo "picored: /etc/picored.toml is there already. To start: systemctl start picored"
    fi
}
