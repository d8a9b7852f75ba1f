module fairlead.test/conformance/amqp_1_0

go 1.25

require github.com/Azure/go-amqp v1.7.0
