// Starts the image with Testcontainers, prints the broker's URL, and stops it when the input ends.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/testcontainers/testcontainers-go/modules/rabbitmq"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx := context.Background()
	container, err := rabbitmq.Run(ctx, os.Args[1])
	check(err)
	url, err := container.AmqpURL(ctx)
	check(err)
	fmt.Println(url)
	_, err = io.ReadAll(os.Stdin)
	check(err)
	check(container.Terminate(ctx))
}
