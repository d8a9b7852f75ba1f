package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/Azure/go-amqp"
	"github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"
)

func message(text string) *amqp.Message {
	return amqp.NewMessage([]byte(text))
}

func condition(err error) amqp.ErrCond {
	var remote *amqp.Error
	if !errors.As(err, &remote) {
		panic(fmt.Sprintf("expected an error from the broker, found %v", err))
	}
	return remote.Condition
}

// publish attaches a new sender for every message, as Dapr does.
func (c *client) publish(address string, texts ...string) {
	for _, text := range texts {
		sender := must(c.session.NewSender(c, address, nil))
		check(sender.Send(c, message(text), nil))
		check(sender.Close(c))
	}
}

func (c *client) receiver(address string, options amqp.ReceiverOptions) *amqp.Receiver {
	return must(c.session.NewReceiver(c, address, &options))
}

func (c *client) receive(receiver *amqp.Receiver, text string) *amqp.Message {
	received := must(receiver.Receive(c, nil))
	equal(text, string(received.GetData()))
	return received
}

func (c *client) accept(receiver *amqp.Receiver, texts ...string) {
	for _, text := range texts {
		check(receiver.AcceptMessage(c, c.receive(receiver, text)))
	}
}

func (c *client) TestTheAddressesOfDapr() {
	for _, address := range []string{"queue://" + c.name + "-new", "topic://" + c.name} {
		receiver := c.receiver(address, amqp.ReceiverOptions{})
		c.publish(address, "1", "2", "3")
		c.accept(receiver, "1", "2", "3")
	}
}

func (c *client) TestARefusedLinkKeepsItsSession() {
	_, err := c.session.NewSender(c, c.queue+"-missing", nil)
	equal(amqp.ErrCondNotFound, condition(err))
	_, err = c.session.NewReceiver(c, c.queue+"-missing", nil)
	equal(amqp.ErrCondNotFound, condition(err))
	c.publish(c.queue, "hello")
}

func (c *client) TestAFullQueueFailsTheSend() {
	sender := must(c.session.NewSender(c, c.queue+"-full", nil))
	equal(amqp.ErrCondResourceLimitExceeded, condition(sender.Send(c, message("hello"), nil)))
}

func (c *client) TestOnlyAReceiptShowsAnUnroutableMessage() {
	sender := must(c.session.NewSender(c, "/exchanges/amq.direct/"+c.name, nil))
	check(sender.Send(c, message("hello"), nil))
	receipt := must(sender.SendWithReceipt(c, message("hello"), nil))
	equal[amqp.DeliveryState](&amqp.StateReleased{}, must(receipt.Wait(c)))
}

func (c *client) TestCreditIsRenewedForSettledTransfers() {
	const count = 10_500
	settled := amqp.SenderSettleModeSettled.Ptr()
	sender := must(c.session.NewSender(c, c.queue, &amqp.SenderOptions{SettlementMode: settled}))
	for number := range count {
		check(sender.Send(c, message(strconv.Itoa(number)), nil))
	}
	receiver := c.receiver(c.queue, amqp.ReceiverOptions{Credit: 1000, RequestedSenderSettleMode: settled})
	for number := range count {
		c.receive(receiver, strconv.Itoa(number))
	}
}

func (c *client) TestSettledAndUnsettledTransfersKeepTheirOrder() {
	sender := must(c.session.NewSender(c, c.queue, nil))
	for number := range 4 {
		check(sender.Send(c, message(strconv.Itoa(number)), &amqp.SendOptions{Settled: number%2 == 0}))
	}
	c.accept(c.receiver(c.queue, amqp.ReceiverOptions{}), "0", "1", "2", "3")
}

func (c *client) TestEmptyAndLargeMessages() {
	large := strings.Repeat("0123456789", 100_000)
	c.publish(c.queue, "", large)
	c.accept(c.receiver(c.queue, amqp.ReceiverOptions{}), "", large)
}

func (c *client) TestAMessageAboveTheReceiversLimitStaysInTheQueue() {
	large := strings.Repeat("x", 2000)
	c.publish(c.queue, large)
	_, err := c.receiver(c.queue, amqp.ReceiverOptions{MaxMessageSize: 1000}).Receive(c, nil)
	equal(amqp.ErrCondMessageSizeExceeded, condition(err))
	c.accept(c.receiver(c.queue, amqp.ReceiverOptions{}), large)
}

func (c *client) TestEveryOutcomeInModeSecond() {
	c.publish(c.queue, "accepted", "rejected")
	receiver := c.receiver(c.queue, amqp.ReceiverOptions{SettlementMode: amqp.ReceiverSettleModeSecond.Ptr()})
	c.accept(receiver, "accepted")
	check(receiver.ReleaseMessage(c, c.receive(receiver, "rejected")))
	failed := &amqp.ModifyMessageOptions{DeliveryFailed: true, Annotations: amqp.Annotations{"x-opt-try": "again"}}
	check(receiver.ModifyMessage(c, c.receive(receiver, "rejected"), failed))
	last := c.receive(receiver, "rejected")
	equal(1, last.Header.DeliveryCount)
	equal("again", last.Annotations["x-opt-try"])
	check(receiver.RejectMessage(c, last, &amqp.Error{Condition: amqp.ErrCondDecodeError}))
	c.accept(c.receiver(c.queue+"-dead", amqp.ReceiverOptions{}), "rejected")
}

func (c *client) TestASenderInModeSecond() {
	options := amqp.SenderOptions{RequestedReceiverSettleMode: amqp.ReceiverSettleModeSecond.Ptr(), SettlementMode: amqp.SenderSettleModeSettled.Ptr()}
	check(must(c.session.NewSender(c, c.queue, &options)).Send(c, message("hello"), nil))
	c.accept(c.receiver(c.queue, amqp.ReceiverOptions{}), "hello")
}

func (c *client) TestManualCreditAndDrain() {
	c.publish(c.queue, "1")
	receiver := c.receiver(c.queue, amqp.ReceiverOptions{Credit: -1})
	check(receiver.IssueCredit(5))
	c.accept(receiver, "1")
	check(receiver.DrainCredit(c, nil))
	c.publish(c.queue, "2")
	check(receiver.IssueCredit(1))
	c.accept(receiver, "2")
}

func (c *client) TestASelectorOnADynamicQueue() {
	filters := []amqp.LinkFilter{amqp.NewSelectorFilter("colour = 'red'")}
	receiver := c.receiver("", amqp.ReceiverOptions{DynamicAddress: true, Filters: filters})
	anonymous, address := must(c.session.NewSender(c, "", nil)), receiver.Address()
	for _, colour := range []string{"blue", "red"} {
		sent := message(colour)
		sent.Properties = &amqp.MessageProperties{To: &address}
		sent.ApplicationProperties = map[string]any{"colour": colour}
		check(anonymous.Send(c, sent, nil))
	}
	c.accept(receiver, "red")
}

func (c *client) TestChannelsAndHandlesAreReused() {
	c.publish(c.queue, "hello")
	for range 10 {
		c.receive(c.receiver(c.queue, amqp.ReceiverOptions{}), "hello")
		check(c.session.Close(c))
		c.session = must(c.connection.NewSession(c, nil))
	}
}

func (c *client) TestRabbitMqsClientWithItsDefaultLoginDelaysARetry() {
	const delay = 300 * time.Millisecond
	connection := must(rabbitmqamqp.Dial(c, "amqp://127.0.0.1:"+c.port, nil))
	defer connection.Close(c)
	c.publish(c.queue, "later")
	consumer := must(connection.NewConsumer(c, c.name, nil))
	first := must(consumer.Receive(c))
	due := time.Now().Add(delay).Truncate(time.Millisecond)
	check(first.DelayRetry(c, delay, true))
	second := must(consumer.Receive(c))
	equal(false, time.Now().Before(due))
	equal("later", string(second.Message().GetData()))
	check(second.Accept(c))
}
