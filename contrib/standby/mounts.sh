# --- Bind mounts of the data

# Each mount that has a replaced directory as its source, as its target, options and source within the file system.
mounts_of_replaced_data() {
    findmnt --json --list --output TARGET,VFS-OPTIONS,FSROOT |
        jq -r '.filesystems[] | select(.fsroot // "" | contains(".until-")) | [.target, ."vfs-options", .fsroot] | @tsv'
}

# Mounts $1 on $2 with the options $3, instead of what is there.
renew_bind_mount() {
    # The application's user could have put a link there, through which root would mount any directory.
    if [[ ! -e $1 || $(realpath "$1") != "$1" ]]; then
        warn "$2 still shows this server's previous data, because $1 is missing or a link. Mount it again."
        return
    fi

    umount --lazy "$2"
    mount --bind --options "$3" "$1" "$2"
}

# A bind mount follows its source through a rename, so new uploads would land in the replaced directory, which no copy has.
renew_bind_mounts() {
    local target options root ending inner directory
    mounts_of_replaced_data | while IFS=$'\t' read -r target options root; do
        ending=.until-${root##*.until-}
        inner=${ending#"${ending%%/*}"}
        for directory in "${directories[@]}"; do
            [[ $target -ef $directory$ending ]] || continue
            renew_bind_mount "$(realpath "$directory")$inner" "$target" "$options"
        done
    done
}
