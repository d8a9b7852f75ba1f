# The configuration of the service fairlead. Add only the keys that you change.
# /usr/share/doc/fairlead/broker.yaml lists all keys with their defaults.
#
# After a change, run:
#     fairlead check-config /etc/fairlead/broker.yaml && systemctl reload fairlead
