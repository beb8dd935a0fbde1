"""The situations that the rows of table.txt begin in.

Each is reached through the script's commands and accidents, so the test does not know how roles and terms are stored.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from hosts import Pair, empty

Events = Callable[[Pair], None]
START = "systemctl restart shop.service"
COPY = "standby copy"
TAKE_OVER = "standby take-over"
FORCE = "standby take-over --force"
YEAR = 365 * 86400

# For each situation, the one before it and the events in between.
SITUATIONS: dict[str, tuple[Events | None, Events]] = {}


def after(earlier: Events | None) -> Callable[[Events], Events]:
    def register(events: Events) -> Events:
        SITUATIONS[events.__name__] = (earlier, events)
        return events

    return register


def arrange(pair: Pair, name: str) -> None:
    if pair.is_saved(name):
        pair.load(name)
        return

    earlier, events = SITUATIONS[name]
    if earlier:
        arrange(pair, earlier.__name__)
    events(pair)
    pair.repair_link()
    pair.save(name)


@after(None)
def ordinary(pair: Pair) -> None:
    config = f"SITE=www.example.org APP=www HERE={pair.a.address} OTHER={pair.b.address} SERVICE=shop DATA=/srv/shop"
    pair.a.run(f"printf '%s\\n' {config} > /etc/standby.conf; {START}")
    pair.a.write("1")
    pair.a.run("standby set-up")
    for host in pair.hosts:
        host.take_snapshot("first day")

    pair.a.lose_power()
    pair.a.run(START)
    pair.a.write("2")
    pair.b.run(COPY)
    pair.a.write("3")


@after(ordinary)
def busy(pair: Pair) -> None:
    pair.a.run("printf 4 > /run/request")


@after(ordinary)
def waiting(pair: Pair) -> None:
    pair.cut_link()
    pair.point_dns_to(None)
    pair.a.lose_power()
    pair.a.run(START)


@after(waiting)
def insisted(pair: Pair) -> None:
    pair.cut_link()
    pair.a.run(FORCE)


@after(insisted)
def confirmed(pair: Pair) -> None:
    pair.a.run(COPY)


@after(ordinary)
def cut_off(pair: Pair) -> None:
    pair.cut_link()
    pair.point_dns_to(None)
    pair.a.attempt(COPY)


@after(cut_off)
def replaced(pair: Pair) -> None:
    pair.cut_link()
    pair.b.run(FORCE)
    pair.b.write("4")


@after(ordinary)
def stopped(pair: Pair) -> None:
    pair.a.run("systemctl stop shop.service")
    cut_off(pair)


@after(ordinary)
def no_copy(pair: Pair) -> None:
    empty(*pair.b.mounts)
    pair.b.run("standby become-standby")


@after(ordinary)
def broken(pair: Pair) -> None:
    pair.b.run("touch /run/broken")


@after(ordinary)
def interrupted(pair: Pair) -> None:
    pair.a.run("standby become-standby")


@after(ordinary)
def switched(pair: Pair) -> None:
    pair.b.move_clock(-YEAR)
    pair.b.run(TAKE_OVER)
    pair.b.write("4")


@after(switched)
def settled(pair: Pair) -> None:
    pair.b.move_clock(300)
    pair.b.run(COPY)


@after(ordinary)
def split(pair: Pair) -> None:
    pair.cut_link()
    pair.b.run(FORCE)
    pair.b.write("4")


@after(split)
def returned(pair: Pair) -> None:
    pair.cut_link()
    pair.point_dns_to(pair.b)
    pair.a.lose_power()
    pair.a.run(START)


@after(split)
def demoted(pair: Pair) -> None:
    pair.a.run(COPY)
    pair.b.write("5")


@after(ordinary)
def no_volume(pair: Pair) -> None:
    empty(pair.a.orders.parent)
    pair.a.write("9")


@after(ordinary)
def old_volume(pair: Pair) -> None:
    pair.b.run(f"mv /srv/shop /srv/volume; {TAKE_OVER}")
    pair.b.write("4")
    pair.a.run(COPY)
    pair.b.lose_power()
    pair.b.run("mv /srv/shop /srv/hidden; mv /srv/volume /srv/shop")
    pair.b.orders.write_text("9")


@after(old_volume)
def emptied(pair: Pair) -> None:
    pair.b.run(f": > /srv/shop/.standby-marker; {START}")


@after(switched)
def old_again(pair: Pair) -> None:
    pair.a.run(f"mv /srv/shop /srv/volume; {TAKE_OVER}")
    pair.a.write("5")
    pair.b.run(COPY)
    pair.a.run("mv /srv/shop /srv/hidden; mv /srv/volume /srv/shop")


@after(ordinary)
def reinstalled(pair: Pair) -> None:
    empty(*pair.a.mounts)
    pair.a.lose_power()


@after(ordinary)
def restored(pair: Pair) -> None:
    pair.a.restore_snapshot("first day")


@after(ordinary)
def rolled_back(pair: Pair) -> None:
    waiting_rsync = r'#!/bin/sh\necho > /mnt/began; read line < /mnt/go; rm $0; exec /usr/bin/rsync "$@"\n'
    pair.b.run(f"mkfifo /mnt/began /mnt/go; printf '{waiting_rsync}' | install /dev/stdin /usr/local/sbin/rsync")

    with ThreadPoolExecutor() as pool:
        pool.submit(pair.b.attempt, COPY)
        (pair.shared / "began").read_text()
        pair.a.restore_snapshot("first day")
        (pair.shared / "go").write_text("\n")

    pair.b.run("rm /mnt/began /mnt/go")


@after(restored)
def diverged(pair: Pair) -> None:
    pair.cut_link()
    pair.a.run(START)
    pair.a.write("4")


@after(restored)
def accepted(pair: Pair) -> None:
    pair.a.run(FORCE)
    pair.a.write("4")


@after(switched)
def old_role(pair: Pair) -> None:
    pair.a.run(COPY)
    pair.b.restore_snapshot("first day")
