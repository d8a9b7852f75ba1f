"""The fields of the CRDs, and their classes in operator/crd/tenant_fields.txt."""

import json

from support import ROOT


def classes():
    """The class of each `Kind.field`."""
    lines = (ROOT / "operator/crd/tenant_fields.txt").read_text().splitlines()
    rows = [line.split() for line in lines if line and not line.startswith("#")]
    return {f"{kind}.{field}": name for kinds, name, *fields in rows for kind in kinds.split(",") for field in fields}


def declared(known):
    """The fields of all specs, from the chart's schema, which is generated together with the CRDs."""

    def leaves(path, schema):
        fields = schema.get("items", schema).get("properties")
        if not fields or (path in known and path.startswith(("Backup.", "BrokerCluster."))):
            return {path}
        return {leaf for name, field in fields.items() for leaf in leaves(f"{path}.{name}", field)}

    kinds = json.loads((ROOT / "charts/fairlead/values.schema.json").read_text())["definitions"]["kinds"]
    return {leaf for kind, schema in kinds.items() for leaf in leaves(kind, schema)}


def used(path, value):
    """The fields that have a value."""
    if isinstance(value, list):
        return {field for item in value for field in used(path, item)}
    parts = value.items() if isinstance(value, dict) else ()
    return {path}.union(*(used(f"{path}.{name}", part) for name, part in parts))
