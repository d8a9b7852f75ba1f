// Sends the requests of Terraform's provider cyrilgdn/rabbitmq through its client library: first an apply, then a plan.
// It prints each difference that the plan would show.
package main

import (
	"fmt"
	"log"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strings"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func compare(what string, found, wanted any) {
	if !reflect.DeepEqual(found, wanted) {
		fmt.Printf("%s is %v, expected %v\n", what, found, wanted)
	}
}

// The definitions have the provider's default values. The URI has a password.
func planBridges(client *rabbithole.Client, uri rabbithole.URISet) {
	shovel := rabbithole.ShovelDefinition{
		SourceURI: uri, SourceProtocol: "amqp091", SourceExchange: "amq.topic", SourceExchangeKey: "#",
		DestinationURI: uri, DestinationProtocol: "amqp091", DestinationQueue: "orders",
		AckMode: "on-confirm", ReconnectDelay: 1,
	}
	upstream := rabbithole.FederationDefinition{Uri: uri, PrefetchCount: 1000, ReconnectDelay: 5, AckMode: "on-confirm", MaxHops: 1}
	must(client.DeclareShovel("shop", "copies", shovel))
	must(client.PutFederationUpstream("shop", "central", upstream))
	compare("the shovel", must(client.GetShovel("shop", "copies")).Definition, shovel)
	compare("the upstream", must(client.GetFederationUpstream("shop", "central")).Definition, upstream)
}

func main() {
	client := must(rabbithole.NewClient(os.Args[1], "guest", "guest"))
	permissions := rabbithole.Permissions{Configure: "^app", Write: ".*", Read: ".*"}
	definition := rabbithole.PolicyDefinition{"max-length": 10.0, "queue-mode": "lazy", "delivery-limit": -1.0}
	must(client.PutVhost("shop", rabbithole.VhostSettings{Description: "orders", DefaultQueueType: "quorum"}))
	must(client.PutUser("app", rabbithole.UserSettings{Password: "secret", Tags: rabbithole.UserTags{"management"}}))
	must(client.PutUserWithoutPassword("certificate", rabbithole.UserSettings{}))
	must(client.UpdatePermissionsIn("shop", "app", permissions))
	must(client.PutPolicy("shop", "short", rabbithole.Policy{Pattern: ".*", ApplyTo: "queues", Priority: 1, Definition: definition}))
	must(client.DeclareExchange("shop", "events", rabbithole.ExchangeSettings{Type: "topic", Durable: true}))
	must(client.DeclareQueue("shop", "orders", rabbithole.QueueSettings{Durable: true}))
	state := map[string]string{}
	for _, key := range []string{"#", "eu.*", "a:b/c", "plain", ""} {
		binding := rabbithole.BindingInfo{Source: "events", Destination: "orders", DestinationType: "queue", RoutingKey: key}
		segments := strings.Split(must(client.DeclareBinding("shop", binding)).Header.Get("Location"), "/")
		state[key] = must(url.PathUnescape(segments[len(segments)-1]))
	}

	vhost := must(client.GetVhost("shop"))
	compare("the virtual host", []string{vhost.Description, vhost.DefaultQueueType}, []string{"orders", "quorum"})
	compare("the tags", must(client.GetUser("app")).Tags, rabbithole.UserTags{"management"})
	compare("the hash", *must(client.GetUser("certificate")).PasswordHash, "")
	found := must(client.GetPermissionsIn("shop", "app"))
	compare("the permissions", rabbithole.Permissions{Configure: found.Configure, Write: found.Write, Read: found.Read}, permissions)
	compare("the policy", must(client.GetPolicy("shop", "short")).Definition, definition)
	compare("the exchange", must(client.GetExchange("shop", "events")).Type, "topic")
	compare("the queue", must(client.GetQueue("shop", "orders")).Type, "quorum")
	bindings := must(client.ListQueueBindingsBetween("shop", "events", "orders"))
	for key, id := range state {
		index := slices.IndexFunc(bindings, func(it rabbithole.BindingInfo) bool { return it.PropertiesKey == id && it.RoutingKey == key })
		compare("the binding "+key, index >= 0, true)
		if index >= 0 {
			must(client.DeleteBinding("shop", bindings[index]))
		}
	}
	compare("the bindings after the deletion", len(must(client.ListQueueBindingsBetween("shop", "events", "orders"))), 0)
	planBridges(client, rabbithole.URISet{os.Args[2]})
	fmt.Println("done")
}
