// Watermill with its default configurations: publishes each line of its input, and says what its subscribers get.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
)

const topic = "orders"

func main() {
	url := os.Args[2]
	switch os.Args[1] {
	case "queue":
		// Its subscribers share the messages.
		serve(amqp.NewDurableQueueConfig(url), "one")
	case "pubsub":
		// Each of its subscribers gets every message, by a queue of its own.
		named := func(suffix string) amqp.Config {
			return amqp.NewDurablePubSubConfig(url, amqp.GenerateQueueNameTopicNameWithSuffix(suffix))
		}
		subscribe(named("other"), "other")
		serve(named("one"), "one")
	}
}

func serve(config amqp.Config, name string) {
	subscribe(config, name)
	publisher, err := amqp.NewPublisher(config, watermill.NewSlogLogger(nil))
	check(err)
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		// It does not wait by itself until it is connected again.
		<-publisher.Connected()
		check(publisher.Publish(topic, message.NewMessage(watermill.NewUUID(), lines.Bytes())))
		fmt.Printf("published %s\n", lines.Bytes())
	}
	check(lines.Err())
}

func subscribe(config amqp.Config, name string) {
	subscriber, err := amqp.NewSubscriber(config, watermill.NewSlogLogger(nil))
	check(err)
	messages, err := subscriber.Subscribe(context.Background(), topic)
	check(err)
	go func() {
		for taken := range messages {
			fmt.Printf("%s took %s\n", name, taken.Payload)
			taken.Ack()
		}
	}()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
