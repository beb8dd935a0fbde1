#!/usr/bin/env python3
"""Tests copies of files that the application changes in the middle of a pass of rsync. Needs root, but no picored.

The application has an index, whose manifest names its only segment. A copy is torn if it lacks that segment.
"""

import argparse
import time
from collections.abc import Callable
from pathlib import Path

from hosts import Pair, enter_namespaces
from setups import CONFIG, RECIPES, SET_UP, expect, write

# Fetches the manifest after all other files, and lets the application work in between.
RSYNC = """#!/bin/bash -e
[[ $1 != --server && " $* " == *" 203.0.113.1:/srv/shop/ "* ]] || exec /usr/bin/rsync "$@"
echo >>/mnt/passes
/usr/bin/rsync --exclude manifest "$@"
ssh -n 203.0.113.1 "cd /srv/shop; pass=$(wc -l </mnt/passes); source /mnt/work"
/usr/bin/rsync --include '*/' --include manifest --exclude '*' "$@"
"""
REWRITE_INDEX = "{ rm -f index/segment-*; touch index/segment-$pass; echo segment-$pass >index/manifest; }"
KEEP_WRITING = "echo $pass >>log/access; touch sessions/$pass"


def copy_during(pair: Pair, work: str) -> int:
    """Makes a copy, which must succeed silently, while the application does this in each pass. Returns the passes."""
    (pair.shared / "work").write_text(f"{work}\ntrue\n")
    (pair.shared / "passes").write_text("")
    assert expect(pair.b, "standby copy", True) == ""
    pair.b.run("test /var/lib/standby/good -ef /var/lib/standby/copy")
    return (pair.shared / "passes").read_text().count("\n")


def expect_index_after_takeover(pair: Pair, segment: str) -> None:
    pair.a.lose_power()
    pair.cut_link()
    pair.b.run("standby take-over --force")

    index = pair.b.files / "srv/shop/index"
    assert (index / (index / "manifest").read_text().strip()).exists(), "the copy is torn"
    assert sorted(it.name for it in index.iterdir()) == ["manifest", segment]


def an_index_that_changes_during_the_copy_arrives_whole(pair: Pair) -> None:
    copy_during(pair, f"((pass <= 3)) && {REWRITE_INDEX}")
    expect_index_after_takeover(pair, "segment-3")


def a_log_and_sessions_do_not_hide_a_change_of_the_index(pair: Pair) -> None:
    """Without the change in the fifth pass, that one would be the last."""
    passes = copy_during(pair, f"{KEEP_WRITING}; ((pass == 5)) && {REWRITE_INDEX}")
    expect_index_after_takeover(pair, "segment-5")
    assert passes == 7, passes


def a_removed_file_counts_as_a_change(pair: Pair) -> None:
    pair.a.run("touch /srv/shop/index/lock")
    copy_during(pair, f"((pass == 1)) && rm index/lock; ((pass == 3)) && {REWRITE_INDEX}")
    expect_index_after_takeover(pair, "segment-3")


def a_site_at_rest_needs_one_more_pass(pair: Pair) -> None:
    pair.a.run("cd /srv/shop; ln orders linked; ln -s orders link; touch 'a new\nline'")
    assert copy_during(pair, "touch log/journal; rm log/journal") == 2


def a_site_that_never_rests_gets_a_fresh_copy_and_no_alarm(pair: Pair) -> None:
    for work, expected in [(KEEP_WRITING, 5), (f"{KEEP_WRITING}; mkdir $pass; touch $pass/upload", 12)]:
        assert copy_during(pair, work) == expected
        log = expect(pair.b, "cat /var/lib/standby/copy/data/log/access", True)
        assert log.split()[-1] == str(expected - 1), log


def slow_passes_do_not_delay_the_copy(pair: Pair) -> None:
    assert copy_during(pair, f"{KEEP_WRITING}; ((pass == 2)) && /bin/sleep 16") == 2


def further_passes_keep_the_snapshot_of_a_database(pair: Pair) -> None:
    pair.a.run("sqlite3 /srv/shop/shop.db 'PRAGMA journal_mode = WAL; CREATE TABLE t(x); INSERT INTO t VALUES (0)'")
    pair.a.run(f"echo SQLITE=shop.db >>/etc/standby.conf; {SET_UP}")
    assert copy_during(pair, 'sqlite3 shop.db "INSERT INTO t VALUES ($pass)"') == 2
    assert expect(pair.b, "sqlite3 /var/lib/standby/copy/data/shop.db 'SELECT x FROM t'", True) == "0\n"


TESTS: list[Callable[[Pair], None]] = [
    an_index_that_changes_during_the_copy_arrives_whole,
    a_log_and_sessions_do_not_hide_a_change_of_the_index,
    a_removed_file_counts_as_a_change,
    a_site_at_rest_needs_one_more_pass,
    a_site_that_never_rests_gets_a_fresh_copy_and_no_alarm,
    slow_passes_do_not_delay_the_copy,
    further_passes_keep_the_snapshot_of_a_database,
]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--script", type=Path, default=RECIPES / "standby.sh")
    parser.add_argument("words", nargs="*", help="run only the tests whose names have one of these")
    arguments = parser.parse_args()

    started = time.monotonic()
    pair = Pair(enter_namespaces(), arguments.script)
    pair.a.run("systemctl start shop.service")
    pair.a.write("1")
    pair.a.run(f"cd /srv/shop; mkdir index log sessions; pass=0; {REWRITE_INDEX}")
    write(pair.a, "/etc/standby.conf", CONFIG)
    pair.a.run(SET_UP)

    write(pair.a, "/usr/local/bin/rsync", RSYNC)
    (pair.shared / "work").touch()
    pair.save("after the setup")

    for test in TESTS:
        if arguments.words and not any(it in test.__name__ for it in arguments.words):
            continue
        pair.load("after the setup")
        test(pair)
        print(f"{time.monotonic() - started:3.0f} s  ok: {test.__name__}", flush=True)


if __name__ == "__main__":
    main()
