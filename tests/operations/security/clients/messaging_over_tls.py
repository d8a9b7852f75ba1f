"""qpid.messaging, for Python 2.7, logs in by TLS and prints the message that it has sent to itself."""

from os import environ

from qpid.messaging import Connection

connection = Connection.establish(
    "amqps://localhost:" + environ["PORT"], username=environ["NAME"], password=environ["PASSWORD"], ssl_trustfile=environ["AUTHORITY"]
)
session = connection.session()
receiver = session.receiver("amq.topic/apples")
session.sender("amq.topic/apples").send("two apples")
print(receiver.fetch(30).content)
session.acknowledge()
connection.close()
