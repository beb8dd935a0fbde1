"""The faults of soak.py, and how a round draws them. Each fault has ended when its function returns."""

import functools
import random
import signal
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from agents import name
from soak_config import Layout
from soak_lab import BAD_RELEASE, Lab, Mode, traffic_between
from soak_services import API_PORT, HUB, names

GOSSIP_PORT = 7946
DURATIONS_SECONDS = (8, 15, 30, 45, 70)


class Fault(NamedTuple):
    kind: str
    # The server that fails or runs the command. Faults of outside services ignore it.
    node: int
    seconds: int
    # A random number from 0 to 1, which varies the details.
    fraction: float
    # The seconds from this fault's start until the next one's.
    pause: float


Injector = Callable[[Lab, Fault], None]


def break_website(mode: Mode, lab: Lab, fault: Fault) -> None:
    lab.set_mode(mode, fault.node)
    time.sleep(fault.seconds)
    lab.set_mode(Mode.OK, fault.node)


def crash(lab: Lab, fault: Fault) -> None:
    lab.announce(f"the daemon on {name(fault.node)} crashes")
    lab.daemons.kill(fault.node)
    time.sleep(1)
    lab.daemons.start(fault.node)


def restart(lab: Lab, fault: Fault) -> None:
    lab.announce(f"the daemon on {name(fault.node)} restarts")
    lab.daemons.stop(fault.node, signal.SIGUSR1)
    lab.daemons.start(fault.node)


def boot_with_late_website(lab: Lab, fault: Fault) -> None:
    lab.set_mode(Mode.REFUSE, fault.node)
    lab.boot(fault.node)
    time.sleep(6 * fault.fraction)
    lab.set_mode(Mode.OK, fault.node)


def power_failure(lab: Lab, fault: Fault) -> None:
    lab.cut_power(fault.node)
    time.sleep(fault.seconds + 10)
    boot_with_late_website(lab, fault)


def reboot(lab: Lab, fault: Fault) -> None:
    lab.shut_down(fault.node)
    time.sleep(15 + 20 * fault.fraction)
    boot_with_late_website(lab, fault)


def suspend(lab: Lab, fault: Fault) -> None:
    daemon = lab.daemons.nodes[fault.node]
    lab.announce(f"{name(fault.node)} is suspended")
    daemon.send_signal(signal.SIGSTOP)
    lab.unplug(fault.node)

    time.sleep(fault.seconds * fault.fraction + 2)

    lab.announce(f"{name(fault.node)} resumes")
    lab.plug_in(fault.node)
    daemon.send_signal(signal.SIGCONT)


def drop_traffic(lab: Lab, label: str, matches: Iterable[str], seconds: float) -> None:
    lab.announce(f"broken: {label}")
    lab.firewall.block(label, matches)

    time.sleep(seconds)

    lab.announce(f"repaired: {label}")
    lab.firewall.unblock(label)


def partition(lab: Lab, fault: Fault) -> None:
    peers = lab.layout.servers - {fault.node}
    label = f"the link from {name(fault.node)} to {names(peers)}"
    drop_traffic(lab, label, traffic_between(fault.node, peers), fault.seconds)


def break_uplink(lab: Lab, fault: Fault) -> None:
    others = (lab.layout.servers - {fault.node}) | {HUB}
    drop_traffic(lab, f"the uplink of {name(fault.node)}", traffic_between(fault.node, others), fault.seconds)


def break_gossip(lab: Lab, fault: Fault) -> None:
    matches = [f"meta l4proto {{ tcp, udp }} th {port} {GOSSIP_PORT}" for port in ("dport", "sport")]
    drop_traffic(lab, "the gossip", matches, fault.seconds)


def disconnect_provider(lab: Lab, fault: Fault) -> None:
    drop_traffic(lab, "the route to the provider", [f"tcp dport {API_PORT}"], fault.seconds + 10)


def break_provider(status: int, lab: Lab, fault: Fault) -> None:
    lab.announce(f"the provider answers {status}")
    lab.provider.error_status = status

    time.sleep(fault.seconds + 10)

    lab.provider.error_status = None
    lab.announce("the provider works")


def break_receivers(lab: Lab, fault: Fault) -> None:
    lab.announce("all receivers answer 503")
    lab.receivers.error_status = 503

    time.sleep(fault.seconds + 20)

    lab.receivers.error_status = None
    lab.announce("the receivers work")


def reboot_both(lab: Lab, fault: Fault) -> None:
    (other,) = lab.layout.servers - {fault.node}
    other_fault = fault._replace(node=other, fraction=1 - fault.fraction)

    other_reboot = lab.transcript.start_thread(functools.partial(reboot, lab, other_fault))
    reboot(lab, fault)
    other_reboot.join()


def blackout(lab: Lab, fault: Fault) -> None:
    lab.cut_power(*lab.servers)
    time.sleep(20)

    for node in random.Random(fault.fraction).sample(lab.servers, len(lab.servers)):
        lab.boot(node)
        time.sleep(12 * fault.fraction)


def break_database(lab: Lab, fault: Fault) -> None:
    lab.set_mode(Mode.BAD_GATEWAY if fault.fraction < 0.5 else Mode.HANG, *lab.servers)
    time.sleep(fault.seconds)
    lab.set_mode(Mode.OK, *lab.servers)


def roll_out(lab: Lab, node: int, prefix: str) -> int | None:
    """Deploys a new release, and returns the command's exit code."""
    lab.deploys.append(f"{prefix}{len(lab.deploys) + 1}")
    timeout = len(lab.servers) * (lab.ttl + 60) + 240
    return lab.show(node, "set", "release", lab.deploys[-1], "--wait", timeout=timeout).exit_code


def deploy(lab: Lab, fault: Fault) -> None:
    exit_code = roll_out(lab, fault.node, "v")
    if exit_code != 0:
        lab.transcript.fail(f"a good deploy ended with {exit_code}")
        lab.show_status(fault.node)


def bad_deploy(lab: Lab, fault: Fault) -> None:
    """A broken release must stop at the first server. A good one then replaces it."""
    exit_code = roll_out(lab, fault.node, BAD_RELEASE)
    reached = [node for node in lab.servers if lab.picored.release(node) == lab.deploys[-1]]
    if exit_code != 1 or len(reached) != 1:
        lab.transcript.fail(f"a bad deploy ended with {exit_code}, and is on {names(reached)}")

    deploy(lab, fault)


# The order of these tables determines which faults a seed draws.
SERVER_FAULTS: dict[str, Injector] = {
    "hang": functools.partial(break_website, Mode.HANG),
    "502": functools.partial(break_website, Mode.BAD_GATEWAY),
    "refuse": functools.partial(break_website, Mode.REFUSE),
    "crash": crash,
    "power": power_failure,
    "reboot": reboot,
    "suspend": suspend,
    "partition": partition,
    "uplink": break_uplink,
    "restart": restart,
    "gossip": break_gossip,
}
SERVICE_FAULTS: dict[str, Injector] = {
    "provider-503": functools.partial(break_provider, 503),
    "provider-429": functools.partial(break_provider, 429),
    "receivers-503": break_receivers,
    "provider-unreachable": disconnect_provider,
}
SITE_FAULTS: dict[str, Injector] = {
    "reboot-both": reboot_both,
    "blackout": blackout,
    "database": break_database,
    "deploy": deploy,
    "bad-deploy": bad_deploy,
}
INJECTORS = SERVER_FAULTS | SERVICE_FAULTS | SITE_FAULTS
ONLY_FOR_PAIRS = {"gossip", "provider-unreachable", "reboot-both"}


@dataclass
class Round:
    number: int
    start: float
    faults: list[Fault]

    def __str__(self) -> str:
        return f"round {self.number} ({', '.join(fault.kind for fault in self.faults)})"

    def affected_servers(self, layout: Layout) -> frozenset[int]:
        """Returns the servers that picored may call down or take out of DNS in this round."""
        # In a full split, each server of a pair reaches the witness, and so takes the other one for dead.
        if any(fault.kind in SITE_FAULTS or (fault.kind == "partition" and layout.is_pair) for fault in self.faults):
            return layout.servers
        return frozenset(fault.node for fault in self.faults if fault.kind in SERVER_FAULTS and fault.kind != "gossip")

    def inject(self, lab: Lab) -> None:
        """Starts the faults one after the other, so that they can overlap, and waits until all have ended."""
        threads = []
        for fault in self.faults:
            threads.append(lab.transcript.start_thread(functools.partial(INJECTORS[fault.kind], lab, fault)))
            time.sleep(fault.pause)

        for thread in threads:
            thread.join()


def draw_faults(generator: random.Random, layout: Layout, leader: int) -> list[Fault]:
    """Draws one or two faults of servers or a fault of the whole site, and sometimes a fault of an outside service."""

    def available(table: dict[str, Injector]) -> list[str]:
        return [kind for kind in table if layout.is_pair or kind not in ONLY_FOR_PAIRS]

    category = generator.random()
    victims = generator.sample(sorted(layout.servers), len(layout.servers))
    leader_first = generator.random() < 0.4
    if leader_first:
        victims.sort(key=lambda node: node != leader)

    if category < 0.16:
        kinds = [generator.choice(available(SITE_FAULTS))]
    else:
        kinds = generator.sample(available(SERVER_FAULTS), 1 if category < 0.7 else 2)

    disturbs_deploy = kinds == ["deploy"] and generator.random() < 0.6
    if disturbs_deploy:
        kinds.append(generator.choice(available(SERVER_FAULTS)))

    has_service_fault = generator.random() < 0.35
    if has_service_fault:
        kinds.insert(0, generator.choice(available(SERVICE_FAULTS)))

    faults = []
    for kind in kinds:
        node = HUB if kind in SERVICE_FAULTS else victims.pop(0)
        seconds, fraction = generator.choice(DURATIONS_SECONDS), generator.random()
        pause = generator.uniform(0, 60 if kind == "deploy" else 12)
        faults.append(Fault(kind, node, seconds, fraction, pause))
    return faults


def with_failed_website(generator: random.Random, layout: Layout, faults: list[Fault]) -> list[Fault]:
    """Lets a website fail first, so that the other faults meet a server that refuses connections."""
    # A deploy waits until all websites work.
    if any(fault.kind in ("deploy", "bad-deploy") for fault in faults):
        return faults

    kind = generator.choice(["hang", "502"])
    node = generator.choice(sorted(layout.servers))
    return [Fault(kind, node, seconds=generator.choice([45, 70]), fraction=0, pause=generator.uniform(15, 30)), *faults]
