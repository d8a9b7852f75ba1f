"""The operations that start and stop brokers."""

import random
import signal
import tempfile

from cluster.members import free_address
from shop.deployments import Single
from support.backups import Backups
from support.disks import damage
from support.waiting import until

REPAIRED = "damaged messages are repaired"


def restart(shop):
    shop.deployment.restart()


def crash(shop):
    shop.deployment.node.restart(signal.SIGKILL)


def back_up(deployment, backups, name):
    backups.create(deployment.node, "--name", name, "--source", "shop/nightly", "--keep", 1, *deployment.backup_options())
    assert backups.result("verify", "--name", name)["verified"]


def new_location(shop):
    return Backups(tempfile.mkdtemp(dir=shop.deployment.members.folder))


def rehearse_a_restore(shop):
    """A restored copy runs beside the shop. It must not take the supplier's messages."""
    backups = new_location(shop)
    back_up(shop.deployment, backups, "drill")
    copy = Single(shop.deployment.members).restore(backups, "drill")
    until(lambda: any(bridge["state"] in ("running", "paused") for bridge in copy.api.get("bridges")), "the copy's bridge", pause=0.1)
    shop.ledger.await_traffic(["supplies"], 10)
    copy.destroy()


def lose_everything_and_restore(shop, before_backup=lambda: None):
    """All disks are lost. The schedule backs up the empty successor before an operator restores the last good backup."""
    deployment, backups = shop.deployment, new_location(shop)
    backlogged = [queue for queue in shop.consumers if queue not in ("supplies", "quotes", "receipts")]
    with shop.paused(*(shop.consumers[queue] for queue in backlogged), *shop.standbys):
        shop.ledger.await_traffic(backlogged, 3)
        with shop.paused(*shop.publishers):
            # The bridge is a publisher too.
            shop.ledger.balance("supplies")
            before_backup()
            back_up(deployment, backups, "good")
            deployment.destroy()
            successor = Single(deployment.members).start()
            back_up(successor, backups, "empty")
            successor.destroy()
            deployment.restore(backups, "good")
            deployment.shell("fairlead ctl bridges resume --all")


def lose_power(shop):
    shop.deployment.destroy()
    shop.deployment.start()


def await_down(cluster, node):
    until(lambda: all(other.states()[node.name] != "up" for other in cluster.nodes), f"{node.name} is down", pause=0.1)


def restore_a_backup_of_two_nodes(shop):
    def lose_a_node():
        lost = shop.deployment.take_out()
        lost.kill()
        until(lambda: all(it.states()[lost.name] == "down" and it.is_ready() for it in shop.deployment.nodes), "its end", pause=0.1)

    lose_everything_and_restore(shop, lose_a_node)


def replace_a_disk(shop):
    cluster = shop.deployment
    lost = cluster.take_out()
    lost.kill()
    await_down(cluster, lost)
    cluster.shell(f"fairlead ctl cluster forget {lost.name} --redeclare")
    cluster.add(lost.name, lost.section["listen"])


def replace_a_node(shop):
    cluster = shop.deployment
    cluster.add(f"n{random.randrange(10**6)}", free_address())
    leaving = cluster.take_out()
    cluster.shell(f"fairlead ctl cluster drain {leaving.name}")
    leaving.terminate()
    await_down(cluster, leaving)
    cluster.shell(f"fairlead ctl cluster remove {leaving.name}")


def damage_every_disk(shop):
    """Each node has another waiting order damaged, and repairs it while the shop runs."""
    cluster = shop.deployment
    for node in cluster.nodes:
        node.settings["journal"] |= {"scrub_interval": "5 s", "scrub_rate": "64 MiB"}
    cluster.restart()
    with shop.paused(shop.consumers["orders"]):
        shop.ledger.await_traffic(["orders"], 20)
        waiting = sorted(shop.ledger.outstanding("orders"))
        for node, id in zip(cluster.nodes, waiting, strict=False):
            repairs = node.log().count(REPAIRED)
            damage(node, shop.ledger.sent[id].body.encode())
            until(lambda node=node, repairs=repairs: node.log().count(REPAIRED) > repairs, "the repair", pause=0.2)
    until(lambda: not any(node.metrics()["fairlead_journal_damaged_segments"] for node in cluster.nodes), "the end of the repairs", pause=0.2)


ALL = [restart, crash, rehearse_a_restore, lose_everything_and_restore]
CLUSTER_ONLY = [lose_power, restore_a_backup_of_two_nodes, replace_a_disk, replace_a_node, damage_every_disk]
