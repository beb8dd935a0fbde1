# --- Containers

is_database_in_container() { ((${#database_command[@]} > 0)); }

# Runs the shell script $1 in the database's container, with the further arguments.
in_database_container() { "${database_command[@]}" sh -c "$1" sh "${@:2}"; }

# An engine that the application does not use is not asked, because that could start its daemon.
container_engines() {
    local engine settings
    settings="$(systemctl cat "${units[@]}" | sed '/^[#;]/d') ${database_command[*]} ${directories[*]}"
    for engine in docker podman; do
        if [[ $settings == *"$engine"* ]] && command -v "$engine" >/dev/null; then echo "$engine"; fi
    done
}

# A line of JSON for each running container that mounts a part of DATA, or belongs to the application's Compose project.
application_containers() {
    local engine ids
    for engine in $(container_engines); do
        mapfile -t ids < <(timeout "$MAX_ANSWER_SECONDS" "$engine" ps --quiet 2>/dev/null)
        ((${#ids[@]} > 0)) || continue

        # A deploy may have removed one of them by now.
        { "$engine" inspect "${ids[@]}" 2>/dev/null || true; } |
            jq --compact-output --arg engine "$engine" --arg home "$(working_directory "$SERVICE")" '
                def within($parent): . + "/" | startswith($parent + "/");
                def in_data: any($ARGS.positional[] as $data | within($data); .);
                def holds_data: .Source as $source | .RW and ($source | test("^/.+/"))
                    and any($ARGS.positional[]; within($source));

                .[] | (.Config.Labels // {}) as $labels | {
                    engine: $engine,
                    name: (.Name | ltrimstr("/")),
                    image: .Config.Image,
                    restart: .HostConfig.RestartPolicy.Name,
                    project: $labels["com.docker.compose.project"],
                    home: ($labels["com.docker.compose.project.working_dir"] // "none"),
                    copied: [.Mounts[]? | select((.Source | in_data) or holds_data).Source],
                    written: [.Mounts[]? | select(.RW).Source]
                } | select(.copied != [] or .home == $home or (.home | in_data))' --args "${directories[@]}"
    done
}

# The mounts of containers in DATA. They are remembered, because a stopped application may have no containers to ask.
list_volumes() {
    local volume
    {
        cat "$STATE/volumes" 2>/dev/null || true
        application_containers | jq --raw-output '.copied[]'
    } | while IFS= read -r volume; do
        realpath --canonicalize-existing --quiet -- "$volume" || true
    done | sort -u
}

# Both servers need the list, because either may be the next to send its data.
update_volumes() {
    local volumes
    [[ -n $(container_engines) ]] || return 0

    volumes=$(on_other "$PROGRAM" list-volumes)
    [[ $volumes != "$(known_volumes)" ]] || return 0
    echo "$volumes" >"$STATE/volumes"
    send_file "$STATE/volumes" 600 <<<"$volumes" || true
}

known_volumes() { grep -s . "$STATE/volumes" || true; }

is_in_volume() {
    local volumes
    mapfile -t volumes < <(known_volumes)
    [[ $1/ == @(*/docker/volumes/*|*/containers/storage/volumes/*|*/volumes/*/_data/*) ]] || is_within "$1" "${volumes[@]}"
}

is_database_container() {
    local volume
    while IFS= read -r volume; do
        [[ -z $(find "$volume" -maxdepth 3 \( -name PG_VERSION -o -name ibdata1 \) -print -quit 2>/dev/null) ]] || return 0
    done < <(jq --raw-output '(.written - .copied)[]' <<<"$1")
    return 1
}

inspect_containers() {
    local container
    application_containers | while IFS= read -r container; do
        # That one runs on both servers, and its data travels in dumps.
        is_database_container "$container" || inspect_container "$container"
    done
}

inspect_container() {
    local engine name image restart project volume
    IFS='|' read -r engine name image restart project \
        < <(jq -r '[.engine, .name, .image, .restart, .project] | join("|")' <<<"$1")

    # With `up --build`, a takeover builds the project's own images from the copied code.
    if [[ $(unit_property "$SERVICE" ExecStart) != *' --build'* || ${image##*/} != "$project"[-_]* ]]; then
        fact image "$engine $image"
    fi

    [[ $restart != @(always|unless-stopped) ]] ||
        notice "restart $name" "the container $name would start by itself on a replaced server. Remove its restart policy."

    jq --raw-output '(.written - .copied)[]' <<<"$1" | while IFS= read -r volume; do
        # An anonymous volume does not even outlive its container.
        [[ -d $volume && ! $volume =~ /[0-9a-f]{64}/_data$ ]] || continue
        notice "outside $volume" "the copy lacks the volume $volume. Add it to DATA."
    done
}

# An image's id depends on how the engine stores it, but its layers do not.
measure_image() {
    local description
    description=$("${1%% *}" image inspect "${1#* }" 2>/dev/null) || return 0
    jq --compact-output '.[0] | [.RootFS.Layers, .Config.Env, .Config.Cmd]' <<<"$description" | checksum
}
