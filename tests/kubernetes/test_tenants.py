"""Two tenants share a broker. Neither can see, change or stop the objects of the other."""

import functools
import json
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pika
import pytest
from pika.exceptions import AMQPConnectionError, ChannelClosedByBroker

from kubernetes import nodes, tenancy, tenant_fields, volumes
from kubernetes.alerting import Alerts, monitored
from kubernetes.backups import back_up, until_complete
from kubernetes.broker import Broker, declared
from kubernetes.installation import IMAGES, RESOURCES
from kubernetes.kube import Refused
from kubernetes.person import Person
from kubernetes.replicas import Cluster, eventually
from kubernetes.tenancy import SELF, Team, api_of, bridge
from operations.bridges.parts import Relay
from shop import clients, ledger
from shop.application import Shop
from shop.services import Consumer
from support import provided

pytestmark = pytest.mark.timeout(600)
SPEC = {"storage": volumes.SMALL | {"size": "512Mi"}, "bridges": {"allowedHosts": ["127.0.0.1:*"]}}


def grants(store, ads):
    return [store.grant(), ads.grant(allowedBridgeHosts=[SELF], defaultQueueType="quorum")]


def regrant(broker, tenants):
    broker.change(tenants=tenants)
    broker.until_healthy()


@pytest.fixture(scope="module")
def teams(namespace):
    broker = Broker(namespace)
    teams = [Team(name, broker).make() for name in ("store", "ads")]
    broker.apply(tenants=grants(*teams), **SPEC)
    for team in teams:
        team.declare(*team.basics())
        team.publish()
    yield teams
    for team in teams:
        team.delete("namespace", team.name)


@pytest.fixture
def admin(teams):
    """The operator's view. No test may take the message of the first tenant."""
    api = api_of(teams[0].broker)
    yield api
    assert api_of(teams[0].broker).get("queues/store/store-orders")["messages"] == 1


def numbered(team, specs):
    return [team.resource(kind, f"try-{number}", deletionPolicy="Delete", **spec) for number, (kind, spec) in enumerate(specs)]


def test_a_login_shows_nothing_of_the_other_tenant(teams, admin):
    """This comes first, because later tests give the other tenant's names to objects in this tenant's virtual host."""
    store, ads = teams
    for vhost in ("store", "/"):
        with pytest.raises(AMQPConnectionError, match="530"):
            ads.channel(vhost=vhost)
    api, paths = ads.api(), [path.removeprefix("/api/") for path, it in admin.get("openapi.json")["paths"].items() if "get" in it]
    with store.channel().connection:
        for path in (it for it in paths if "{" not in it and not it.startswith("/")):
            answer = json.dumps(api.request("GET", path)[1])
            assert not any(word in answer for word in ('"store"', "store-orders", "store_app")), path
    for path in ("vhosts/store", "queues/store/store-orders", "vhost-limits/store", "definitions/store", "users/store_app"):
        assert api.request("GET", path)[0] in (401, 403), path
    assert api.request("DELETE", "vhost-limits/ads/max-stored-bytes")[0] in (401, 403)


def test_resources_that_name_the_other_tenant_are_refused_and_their_deletion_deletes_nothing(teams, admin):
    store, ads = teams
    # These have the tenant's prefix or virtual host, but the platform team has made them.
    admin.put("users/ads_auditor", password="secret", tags="monitoring")
    admin.put("bridges/ads/audit?paused=true", **{"from": {"vhost": "store", "queue": "store-orders"}, "to": {"queue": "ads-orders"}})
    adoptions = [("User", {"name": "ads_auditor"}), ("Bridge", bridge("ads", {"queue": "a"}, {"queue": "b"}, name="audit"))]
    attempts = numbered(ads, [("Queue", {}), *adoptions, *tenancy.forbidden("ads", "store")])
    tried = set().union(*(tenant_fields.used(it["kind"], it["spec"]) for it in attempts))
    risky = {field for field, name in tenant_fields.classes().items() if name != "plain" and not field.startswith(("Backup", "BrokerCluster"))}
    assert risky <= tried

    before = admin.get("definitions"), admin.get("owners")
    assert ads.declare(*attempts, reasons=["NotAllowed"])[0] == "spec.vhost is '/', but this tenant may use only 'ads'"
    storage = {"volume": {"claimName": "data-broker-0"}}
    with pytest.raises(Refused, match="unknown field"):
        ads.apply(ads.resource("Backup", "copy", storage=storage))
    ads.declare(declared("Backup", "copy", clusterRef={"name": "broker"}, storage=storage), reasons=["Missing"])
    assert (admin.get("definitions"), admin.get("owners")) == before

    # A role with wildcards lets a tenant write the status too.
    ads.send(attempts, "patch", "--type=merge", "--subresource=status", "-p", '{"status": {"created": true}}')
    ads.send(attempts, "patch", "--type=merge", "-p", '{"metadata": {"finalizers": ["fairlead.dev/cleanup"]}}')
    ads.send(attempts, "delete", "--timeout=90s")
    ads.delete("backup", "copy")
    assert (admin.get("definitions"), admin.get("owners")) == before
    store.until_reasons(store.basics(), "Ready")
    admin.delete("bridges/ads/audit")


@pytest.mark.parametrize("name", ["store-orders", "../store/store-orders"])
def test_names_resolve_only_in_the_tenants_own_virtual_host(teams, admin, name):
    _, ads = teams
    before, resources = admin.get("definitions/store"), numbered(ads, tenancy.naming(name, "ads"))
    ads.declare(*resources)
    assert admin.get("definitions/store") == before
    ads.send(resources, "delete", "--timeout=90s")
    assert admin.get("definitions/store") == before


def test_a_refused_resource_does_not_block_the_owner(teams, admin):
    store, ads = teams
    squatters = numbered(ads, [("Queue", {"vhost": "store", "name": "later"}), ("User", {"name": "store_later"})])
    ads.declare(*squatters, reasons=["NotAllowed"])
    own = [store.resource("Queue", "later", vhost="store"), store.resource("User", "later")]
    store.declare(*own)
    store.send(own, "delete", "--timeout=90s")
    assert [admin.request("GET", path)[0] for path in ("queues/store/later", "users/store_later")] == [404, 404]
    ads.send(squatters, "delete")


def test_an_allowed_host_that_is_the_broker_itself_opens_no_virtual_host(teams, admin):
    _, ads = teams
    source = {"remote": {"urls": [f"amqp://{SELF}/store"]}, "queue": "store-orders"}
    loop = numbered(ads, [("Bridge", bridge("ads", source, {"queue": "ads-orders"}))])
    assert "the host is this broker" in ads.declare(*loop, reasons=["Retrying"])[0]
    ads.send(loop, "delete", "--timeout=90s")


def test_unusual_objects_of_a_tenant_do_not_stop_the_operator(installation, teams, namespace, tmp_path):
    store, ads = teams
    owner = Person(namespace, "owner", tmp_path).allow("*", "pods,pods/portforward,secrets")
    deep = ads.resource("Queue", "deep", vhost="ads", arguments=functools.reduce(lambda inner, _: {"a": inner}, range(200), {}))
    ads.declare(deep, reasons=["RefusedByBroker"])
    huge = [ads.resource("Queue", "huge", vhost="ads", arguments={"a": [{"a": 0}] * 5_000})]
    ads.send(huge, "create")
    assert "too large" in ads.until_reasons(huge, "InvalidSpec")[0]
    reserved = {"a": {"$serde_json::private::RawValue": 1}}
    ads.declare(ads.resource("Queue", "reserved", vhost="ads", arguments=reserved))
    ads.channel().queue_declare("reserved-by-client", durable=True, arguments=reserved)
    ads.declare(ads.resource("Queue", "late"), reasons=["NotAllowed"])
    changes = {"/metadata/labels": {"a": "b"}, "/metadata/managedFields/0/time": "9999-12-31T23:59:59Z"}
    ads.kubectl("patch", "flq/late", "--type=json", "-p", json.dumps([{"op": "add", "path": path, "value": it} for path, it in changes.items()]))
    for team, day in ((ads, "2999-01-01"), (store, "9999-12-31")):
        spec = {"holderIdentity": team.name, "leaseDurationSeconds": 86_400, "renewTime": f"{day}T23:59:59.000000Z"}
        team.apply({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "fairlead-operator"}, "spec": spec})
    installation.operator.kubectl("delete", "pods", "-l", "pod-template-hash")
    store.declare(store.resource("Queue", "next", vhost="store"))
    api = store.api()
    api.delete("queues/store/next")
    eventually(lambda: api.request("GET", "queues/store/next")[0] == 200, "the restored queue")
    log = installation.operator.kubectl("logs", "-l", "pod-template-hash", "--tail=-1")
    assert "manages the same resources" not in log and "cannot read a list" not in log
    for command in (("queues", "list"), ("definitions", "export")):
        assert "reserved-by-client" in owner.plugin(*command)
    for team in teams:
        team.delete("lease", "fairlead-operator")
    ads.kubectl("delete", "flq/late", "flq/huge")
    ads.send([deep], "delete", "--timeout=90s")


def test_overlapping_grants_are_rejected_and_oversized_quotas_cause_a_warning(teams):
    store, ads = teams
    broker = store.broker
    for spec, message in [
        ({"allowedNamespaces": ["ads"]}, "cannot contain a tenant's namespace"),
        ({"allowedNamespaces": ["*"]}, "cannot contain a tenant's namespace"),
        ({"tenants": [store.grant(), ads.grant(vhosts=["store"])]}, "only one tenant"),
        ({"tenants": [store.grant(), ads.grant(namespaces=["store"])]}, "only one tenant"),
        ({"tenants": [ads.grant(vhosts=["/"])]}, "cannot have the virtual host"),
        *(({"tenants": [ads.grant(limits={"maxBytes": size})]}, "maxBytes") for size in ("1GB", -1)),
    ]:
        with pytest.raises(Refused, match=message):
            broker.change(**spec)
    regrant(broker, [store.grant(limits={"maxBytes": "1Gi"}), ads.grant()])
    unlimited, oversized = broker.resource()["status"]["warnings"]
    assert "spec.tenants[0].limits lacks maxQueues, maxConnections" in unlimited and "a volume has at most 512Mi" in oversized
    regrant(broker, grants(*teams))
    assert "warnings" not in broker.resource()["status"]


def test_an_allowed_namespace_cannot_become_a_tenant_in_one_step(place):
    broker = Broker(place)
    tenants = [Team("trusted", broker).grant()]
    for allowed in ("trusted", "*"):
        broker.apply(replicas=0, allowedNamespaces=[allowed])
        with pytest.raises(Refused, match="delete its Users and Bridges"):
            broker.change(allowedNamespaces=None, tenants=tenants)
    broker.change(allowedNamespaces=["other"])
    broker.change(tenants=tenants)


def test_limits_and_topic_permissions_follow_their_fields(teams, admin):
    _, ads = teams
    assert admin.get("queues/ads/ads-orders")["type"] == "quorum"
    topics = [{"vhost": "ads", "exchange": "amq.topic", "write": "^clicks", "read": "^{username}"}]
    ads.declare(ads.resource("User", "tracker", topicPermissions=topics, limits={"maxConnections": 1}))
    channel = ads.channel("tracker")
    channel.basic_publish("amq.topic", "clicks.new", b"")
    with pytest.raises(ChannelClosedByBroker, match="403"):
        channel.basic_publish("amq.topic", "views.new", b"")
    with pytest.raises(AMQPConnectionError, match="connection limit"):
        ads.channel("tracker")
    ads.declare(ads.resource("User", "tracker"))
    ads.channel("tracker").basic_publish("amq.topic", "views.new", b"")
    # A login that exists is deleted with its resource, even if the last spec was refused.
    ads.declare(ads.resource("User", "tracker", access="All"), reasons=["NotAllowed"])
    ads.kubectl("delete", "flu/tracker", "--timeout=90s")
    assert admin.request("GET", "users/ads_tracker")[0] == 404

    ads.broker.declare("Vhost", "own", defaultQueueType="quorum", limits={"maxQueues": 3, "maxBytes": "1.5Ki"})
    assert admin.get("vhosts/own")["default_queue_type"] == "quorum"
    admin.delete("vhost-limits/own/max-queues")
    eventually(lambda: admin.get("vhost-limits/own")[0]["value"] == {"max-queues": 3, "max-stored-bytes": 1536}, "the restored limit")
    ads.broker.declare("Vhost", "own")
    assert admin.get("vhost-limits/own") == []


def open_shop(team, port, monkeypatch):
    """The shop is written for `guest` in `/`. This gives its clients the team's login, and makes its policy a resource."""
    login, connect = team.secret("app-binding"), clients.BlockingConnection
    user, password = login["username"], login["password"]
    monkeypatch.setattr(pika.ConnectionParameters, "DEFAULT_CREDENTIALS", pika.PlainCredentials(user, password))
    monkeypatch.setattr(pika.ConnectionParameters, "DEFAULT_VIRTUAL_HOST", team.name)
    monkeypatch.setattr(ledger, "Message", functools.partial(ledger.Message, user=user))

    def connect_as_tenant(url, *arguments, **options):
        return connect(url.replace("guest:guest@", ""), *arguments, user=user, password=password, virtual_host=f"vhost:{team.name}", **options)

    monkeypatch.setattr(clients, "BlockingConnection", connect_as_tenant)
    api = SimpleNamespace(put=lambda path, **policy: team.declare(team.resource("Policy", Path(path).name, vhost=team.name, **policy)))
    node = SimpleNamespace(port=port)
    return closing(Shop(SimpleNamespace(node=node, nodes=[node], api=api)))


def test_one_tenant_fills_its_quota_while_the_shop_of_the_other_loses_nothing(teams, admin, namespace, tmp_path, monkeypatch):
    store, ads = teams
    with (
        monitored(tmp_path, token=namespace.secret("broker-keys")["metrics-token"]) as prometheus,
        Relay(5672, namespace.address("broker")) as relay,
        open_shop(store, relay.port, monkeypatch) as shop,
    ):
        shop.open()
        shop.add_consumer(Consumer, clients.Pika, "receipts")
        channel, only_headers = ads.channel(), pika.BasicProperties(delivery_mode=2, headers={"padding": "x" * 100_000})
        with pytest.raises(ChannelClosedByBroker, match=r"byte limit in vhost 'ads' \(8388608\) is reached"):
            for _ in range(100):
                channel.basic_publish("", "ads-orders", b"", only_headers)
        Alerts(prometheus, namespace.name).until_firing("FairleadQuotaReached", "warning", vhost="ads")
        for place, kind, name in ((namespace, "flc", "broker"), (ads, "flq", "ads-orders"), (ads, "flu", "app")):
            assert "'ads': Publishes are refused" in eventually(functools.partial(place.condition, kind, name, "QuotaReached"), name)["message"]
        assert store.condition("flu", "app", "QuotaReached") is None
        shop.check_service()
        shop.take_stock()
        assert not any(service.last_error for service in shop.all_services)
        for alarm in ("disk", "memory"):
            assert prometheus.values(f'max_over_time(fairlead_{alarm}_alarm{{namespace="{namespace.name}"}}[1h]) == 0')
    ads.channel().queue_purge("ads-orders")
    ads.publish()
    eventually(lambda: not ads.condition("flq", "ads-orders", "QuotaReached"), "the end of the condition")


def test_a_withdrawal_ends_access_keeps_messages_and_releases_finalizers(teams, admin):
    store, ads = teams
    feed = ads.resource("Bridge", "feed", **bridge("ads", {"queue": "feed", "declare": True}, {"queue": "ads-orders"}))
    hidden = ads.resource("User", "hidden", deletionPolicy="Retain")
    ads.declare(feed, hidden)
    connection = ads.channel("hidden").connection
    ads.send([hidden], "delete")

    regrant(ads.broker, [store.grant(), ads.grant(vhosts=["other"])])
    with pytest.raises(AMQPConnectionError):
        connection.sleep(60)
    assert admin.get("bridges/ads/feed")["paused"]

    regrant(ads.broker, [store.grant()])
    ads.until_reasons([feed, *ads.basics()], "NotAllowed")
    assert not {"ads_app", "ads_hidden"} & {user["name"] for user in admin.get("users")}
    assert not any(it["metadata"].get("finalizers") for it in ads.list("fairlead"))
    ads.kubectl("delete", "flq/ads-orders")
    assert admin.get("queues/ads/ads-orders")["messages"] == 1

    regrant(ads.broker, grants(*teams))
    ads.declare(feed, *ads.basics())
    assert ads.channel().queue_declare("ads-orders", passive=True).method.message_count == 1


def test_quotas_and_a_withdrawal_apply_on_every_pod_of_a_cluster(place):
    cluster = Cluster(place)
    team = Team(f"{place.name}-team", cluster).make()
    cluster.apply(replicas=3, tenants=[team.grant(limits=tenancy.LIMITS | {"maxQueues": 1, "maxConnections": 1})]).until_settled()
    team.declare(*team.basics())
    team.publish()
    assert "the limit of 1 queues" in team.declare(team.resource("Queue", "second", vhost=team.name), reasons=["RefusedByBroker"])[0]
    first = {"cluster-0": cluster.uids()["cluster-0"]}
    place.delete("pod", "cluster-0")
    cluster.until_restarted(first)

    # The operator sends its changes to another pod.
    connection = team.channel(address=cluster.pods()["cluster-2"]["status"]["podIP"]).connection
    eventually(lambda: "New connections are refused" in str(team.condition("flu", "app", "QuotaReached")), "the condition")
    regrant(cluster, None)
    with pytest.raises(AMQPConnectionError):
        connection.sleep(60)
    assert api_of(cluster).get(f"queues/{team.name}/{team.name}-orders")["messages"] == 1
    team.kubectl("delete", "namespace", team.name, "--timeout=90s")


def access(api):
    lists = {path: api.get(path) for path in ("permissions", "topic-permissions", "user-limits", "vhost-limits", "owners")}
    return lists | {"vhosts": api.get("vhosts?columns=name,default_queue_type"), "users": api.get("users?columns=name,tags")}


def test_grants_survive_a_restore_and_withdrawn_ones_do_not_return(teams, admin, namespace):
    store, ads = teams
    broker, storage = store.broker, {"volume": {"claimName": "copies"}}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    namespace.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "copies"}, "spec": claim})
    before = access(admin)
    back_up(broker, "once", storage=storage)
    until_complete(namespace, "once")
    namespace.kubectl("delete", "backup/once", "brokercluster/broker", "pvc/data-broker-0", "--cascade=foreground")
    # These resources return without their status, as they do from git.
    store.send(store.basics(), "delete", "--cascade=foreground")
    broker.apply(tenants=grants(*teams), restore={"storage": storage}, **SPEC)
    for team in teams:
        team.declare(*team.basics())
        assert team.api().get("vhosts?columns=name") == [{"name": team.name}]
    assert access(api_of(broker)) == before
    ads.declare(ads.resource("Queue", "theirs", vhost="store"), reasons=["NotAllowed"])

    api = api_of(Broker(namespace, "copy").make(restore={"storage": storage}))
    eventually(lambda: api.request("GET", "users/ads_app")[0] == 404, "the deletion of a former tenant's user")


def test_an_upgrade_of_the_operator_changes_no_stated_access(installation, place, tmp_path):
    previous, broker = Path(provided("PREVIOUS_OPERATOR")), Broker(place)
    trusted = Team(f"{place.name}-trusted", broker).make()
    resources = [trusted.resource("Vhost", "own"), trusted.resource("User", "app", tags=["administrator"], access="All")]
    nodes.load_binary(previous / "fairlead-operator", "fairlead-operator", "localhost/fairlead-operator:previous", tmp_path)
    try:
        installation.helm("upgrade", "fairlead", previous / "charts/fairlead", *IMAGES, *RESOURCES, "--set", "image.tag=previous")
        installation.until_rolled_out()
        broker.make(image=nodes.IMAGE, allowedNamespaces=["*"])
        for resource in resources:
            trusted.declare(resource)
        api = api_of(broker)
        api.put("vhosts/own", default_queue_type="quorum")
        api.put("vhost-limits/own/max-queues", value=5)
        api.put("user-limits/app/max-connections", value=5)
        api.put("topic-permissions/own/app", exchange="amq.topic", write="^a", read="^a")
        before, channel = (access(api), trusted.secret("app-binding")), trusted.channel()
    finally:
        installation.upgrade()
    # A new generation shows when the new operator has applied each resource.
    trusted.declare(*(it | {"spec": it["spec"] | {"deletionPolicy": "Retain"}} for it in resources))
    assert (access(api), trusted.secret("app-binding")) == before
    channel.queue_declare("still-connected")
    trusted.delete("namespace", trusted.name)
