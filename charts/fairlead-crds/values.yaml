# This chart has no values. The CRDs are templates, so that `helm upgrade` updates them. `helm uninstall` keeps them,
# because deleting a CRD deletes all of its resources.
