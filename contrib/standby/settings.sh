# --- The settings of the packages behind SERVICE and WEB_SERVER
#
# Each server lists how those settings differ from what the packages have shipped, and the standby compares the two lists.
# A security update replaces shipped files with shipped files, so it changes neither list.

has_dpkg() { command -v dpkg-query >/dev/null; }

# Prints the package and the path of each file that matches these arguments of grep. `dpkg-query --search` would take five
# times as long, after each copy.
packaged_files() {
    { grep --no-messages --with-filename --line-regexp "$@" /var/lib/dpkg/info/*.list || true; } |
        sed -E 's|^[^:]*/||; s/(:[^.]+)?\.list:/ /'
}

# The unit file and the program of each service. A package may know them with or without /usr.
service_files() {
    local service unit_file program
    for service in $(all_services) ${WEB_SERVER:+"$WEB_SERVER"}; do
        unit_file=$(unit_property "$service" FragmentPath)
        echo "/lib/systemd/system/${unit_file##*/}"
        unit_property "$service" ExecStart | started_programs | while IFS= read -r program; do
            program=$(type -P "$program") || continue
            echo "$program"
            realpath "$program"
        done
    done | sed -E 's|^(/usr)?(/.*)|\2\n/usr\2|'
}

# Prints the entries of /etc that are the own trees of those files' packages, each after every package that puts files there.
#
# A tree is a package's own if the package is named after it, or if no other package has it. So an unrelated tool's file in
# /etc/default or /etc/logrotate.d raises no alarm. The second round adds the trees of modules: libapache2-mod-php8.2 is
# named after /etc/apache2, and brings /etc/php.
own_trees() {
    local packages
    has_dpkg || return 0
    packages=$(packaged_files --fixed-strings --file <(service_files) | cut -d ' ' -f 1 | paste -s -d ' ')

    packaged_files --extended-regexp '/etc/[^/]+' | awk -v packages="$packages" '
        function is_named_after(package, tree) { return index(package, substr(tree, length("/etc/") + 1)) }

        { package[NR] = $1; tree[NR] = $2; sharers[$2]++ }
        END {
            split(packages, names)
            for (it in names) is_related[names[it]] = 1

            for (round = 1; round <= 2; round++) {
                for (it in tree) {
                    if (!is_related[package[it]]) continue
                    if (sharers[tree[it]] == 1 || is_named_after(package[it], tree[it])) is_own[tree[it]] = 1
                }
                for (it in tree) if (is_own[tree[it]] && is_named_after(package[it], tree[it])) is_related[package[it]] = 1
            }
            for (it in tree) if (is_own[tree[it]]) print package[it], tree[it]
        }'
}

# The files in the trees $1 as the packages have shipped them, in the format of md5sum. Some, such as php.ini, are
# installed through ucf, and unknown to dpkg.
shipped_checksums() {
    [[ -n $1 ]] || return 0
    {
        dpkg-query --show --showformat '${Conffiles}\n' | awk 'length($2) == 32 { print $2 "  " $1 }'
        cat /var/lib/ucf/hashfile 2>/dev/null || true
    } | grep -E "  ($(cut -d ' ' -f 2 <<<"$1" | paste -s -d '|'))(/|\$)" || true
}

# Prints a value and the path of each link in the trees $1, and of each file that is new, changed or deleted.
changed_files() {
    local trees shipped path
    mapfile -t trees < <(cut -d ' ' -f 2 <<<"$1" | sort -u)
    shipped=$(shipped_checksums "$1")
    find "${trees[@]}" -type l -printf '%l\t%p\n' 2>/dev/null || true
    find "${trees[@]}" -type f -exec md5sum {} + 2>/dev/null | grep -avxFf <(echo "$shipped") | sed 's/  /\t/' || true

    while read -r _ path; do
        [[ -z $path || -e $path || -L $path ]] || printf 'deleted\t%s\n' "$path"
    done <<<"$shipped"
}

# picored writes these on each server by itself, and with different contents.
managed_files() {
    cat /etc/picored.toml /etc/picored.d/*.toml 2>/dev/null | sed -nE "s/^[^#]*\bpath *= *[\"']([^\"']+).*/\1/p" || true
}

# What editors, package upgrades, picored and takeovers leave beside a file.
is_leftover() { [[ $1 == *@(~|.sw[op]|.dpkg-*|.ucf-*|.picored-*|.until-*|.incoming?(/*)) ]]; }

# What an operator keeps before an edit. nginx loads each file in sites-enabled, whatever its name.
is_backup() {
    [[ $1 != *-enabled/* && ${1##*/} == @(*.@(bak|backup|old|orig|save)*([-._0-9])|*.@(conf|ini)+([-._0-9])|'#'*'#') ]]
}

# Prints the records for the trees $1.
inspect_settings() {
    local packages managed package version value path
    [[ -n $1 ]] || return 0
    mapfile -t packages < <(cut -d ' ' -f 1 <<<"$1" | sort -u)

    # A tree in DATA arrives with a takeover, but the code of its modules does not.
    package_versions "${packages[@]}" | while read -r package version; do record setting package "$package" "$version"; done

    managed=$(managed_files)
    changed_files "$1" | while IFS=$'\t' read -r value path; do
        if is_copied "$path" || is_leftover "$path" || is_backup "$path" || has_line "$managed" "$path"; then continue; fi
        record setting file "$path" "$value"
    done
}

# The value of the setting with the kind $2 and the name $3 among the records $1.
setting_value() { grep -aF -m 1 "$(record setting "$2" "$3" '')" <<<"$1" | cut -f 4 || true; }

# Runs on the standby, with the active server's records $1. A setting that only the standby has counts too, because the
# application would get it with a takeover.
compare_settings() {
    local here there differing kind name
    has_dpkg || return 0
    # The script of picored 0.10 sends none.
    there=$(grep -a '^setting' <<<"$1") || return 0
    here=$(inspect_settings "$(own_trees)")

    # Packages come first, because an alert has only the first finding, and a missing package explains its missing links.
    differing=$(printf '%s\n' "$here" "$there" | LC_ALL=C sort --reverse | uniq --unique | cut -s -f 2,3 | uniq)
    while IFS=$'\t' read -r kind name && [[ -n $kind ]]; do
        report_difference "$kind" "$name" "$(setting_value "$here" "$kind" "$name")" "$(setting_value "$there" "$kind" "$name")"
    done <<<"$differing"
}
