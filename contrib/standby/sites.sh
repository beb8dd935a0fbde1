# --- Other sites that use a service of the application
#
# The services in SERVICE never run on the standby. If another site shares one, as with PHP-FPM, that site goes down too.

# The socket files of the service $1 with the links to them, and its ports as :NUMBER.
listening_addresses() {
    local processes address
    processes=$(unit_processes "$1" | sed 's/.*/pid=&,/')
    [[ -n $processes ]] || return 0
    command -v ss >/dev/null || fail "install ss, from the package iproute2 or iproute"

    ss --no-header --listening --numeric --processes --tcp --unix | { grep -F "$processes" || true; } |
        while read -r _ _ _ _ address _; do
            if [[ $address == *:+([0-9]) ]]; then echo ":${address##*:}"; fi
            if [[ $address == /* ]]; then find -L "$address" /run -maxdepth 2 -samefile "$address" 2>/dev/null || true; fi
        done
}

# The config of the web server $1, without comments and with one statement in a line. Each file begins with `#` and its path.
web_statements() {
    find -L "/etc/$1" -name '*-available' -prune -o -type f \
        -exec sed --separate -E -e '1i #' -e '1F; s/#.*|\r//g; s/\{([^ }{]+)\}/\1/g; s/[;}{]/&\n/g' {} + 2>/dev/null || true
}

# Prints the names, or else the file, of each site of the web server $1 that may use an address with the pattern $2, apart from
# the application's own. That one has the name $SITE. If none has, it is the only site without a name that uses the address.
# A site can get the address from elsewhere in its file, from a file without sites, or from an upstream or snippet that it names.
sites_using() {
    web_statements "$1" | awk -v server="$1" -v pattern="($2)([^0-9]|\$)" -v own="${SITE,,}" '
        $0 == "#" { getline file; depth = site = is_naming = 0; heading = upstream = ""; next }
        { words = " " tolower($0) " "; gsub(/[^a-z0-9._*-]+/, " ", words) }
        !site && !depth && NF { heading = heading words }
        { is_caddy_site = server == "caddy" && !depth && /\{$/ && heading ~ /[^ ]/ && $1 !~ /^\(/ }
        is_caddy_site || tolower($0) ~ /^[ \t]*(server[ \t]*\{?$|<virtualhost)/ {
            site = NR; outer = depth; file_of[site] = file; has_site[file] = 1; names[site] = is_caddy_site ? heading : ""
        }
        tolower($1) ~ /^server_?(name|alias)$/ { is_naming = 1; sub(/^ [^ ]+/, "", words) }
        is_naming { names[site] = names[site] words; is_naming = server == "nginx" && !/;$/ }
        $1 ~ /^(upstream$|\()/ { upstream = words; sub(/^ upstream/, "", upstream) }
        $0 ~ pattern { uses[site ? site : file] = 1; if (!site && upstream) upstreams[upstream] = 1 }
        site { text[site] = text[site] words }
        /[{}]$/ { depth += /\{$/ ? 1 : -1; heading = "" }
        /\}$/ && depth <= outer || tolower($1) ~ /^<\/virtualhost/ { site = 0 }
        END {
            for (it in uses) if (!(it in file_of) && !(it in has_site)) is_shared = 1
            for (site in file_of) {
                if (index(names[site], " " own " ")) { has_own = 1; continue }
                for (it in upstreams) if (index(text[site], it)) uses[site] = 1
                if (!is_shared && !(site in uses) && !(file_of[site] in uses)) continue
                gsub(/ (_|https?|[0-9]+) /, " ", names[site])
                if (names[site] ~ /[a-z.]/) print names[site]; else unnamed[++count] = file_of[site]
            }
            if (has_own || count > 1) for (it in unnamed) print unnamed[it]
        }' | tr -s ' ' '\n' | sed -E '/^[0-9]*$/d'
}

# Runs on both servers, before the other one has a config. So it gets SITE as $1, and then the services.
list_other_sites() {
    local SITE=$1 service addresses server pattern names
    for service in "${@:2}"; do
        # An earlier setup has taken this service from the other sites already.
        [[ ! -e $UNITS/$service.d/standby.conf ]] || continue
        addresses=$(listening_addresses "$service" | paste -s -d '|')
        [[ -n $addresses ]] || continue

        names=$(for server in apache2 caddy httpd nginx; do
            systemctl --quiet is-active "$server" || continue
            # A web server takes all its own sites down with it, but of another one only those that it answers for.
            if [[ $service == "$server.service" ]]; then pattern=.; else pattern=$addresses; fi
            sites_using "$server" "$pattern"
        done | sort -u | paste -s -d ' ')
        [[ -z $names ]] || echo "  $service on $HOSTNAME: $names"
    done
}

require_no_other_sites() {
    local services sites
    mapfile -t services < <(all_services)
    sites=$(
        list_other_sites "$SITE" "${services[@]}"
        on_other "$PROGRAM" list-other-sites "$SITE" "${services[@]}"
    )
    [[ -z $sites ]] || fail "other sites may use a service in SERVICE, and would be down whenever their server is the standby:
$sites
Nothing was stopped. Give the application a service of its own: see \`picored help standby\`.
If those sites may stop, run \`standby set-up --stop-other-sites\`."
}
