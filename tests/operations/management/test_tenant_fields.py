"""A new field of a CRD could let a tenant name the objects of another, so each field needs a decision."""

from kubernetes import tenant_fields


def test_every_field_of_every_crd_is_classified():
    known = tenant_fields.classes()
    assert tenant_fields.declared(known) == set(known), "update operator/crd/tenant_fields.txt"
    assert set(known.values()) == {"checked", "vhost", "namespace", "plain"}
