module fairlead.test/conformance/amqp_0_9_1

go 1.27.0

require github.com/rabbitmq/amqp091-go v1.17.0
