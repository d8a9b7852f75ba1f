// Runs the go-amqp tests that are named on the standard input. programs.py describes the protocol.
package main

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"runtime/debug"
	"time"

	"github.com/Azure/go-amqp"
)

// client is the state of one test. It is also the context of the test's calls.
type client struct {
	context.Context
	connection        *amqp.Conn
	session           *amqp.Session
	name, queue, port string
}

func main() {
	for {
		var port, name, test string
		if _, err := fmt.Scan(&port, &name, &test); err != nil {
			return
		}
		fmt.Println(run(port, name, test))
	}
}

func run(port, name, test string) (result string) {
	defer func() {
		if failure := recover(); failure != nil {
			fmt.Fprintf(os.Stderr, "%v\n%s", failure, debug.Stack())
			result = "failed"
		}
	}()
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Second)
	defer cancel()
	connection := must(amqp.Dial(ctx, "amqp://guest:guest@127.0.0.1:"+port, nil))
	defer connection.Close()
	c := &client{ctx, connection, must(connection.NewSession(ctx, nil)), name, "/queues/" + name, port}
	reflect.ValueOf(c).MethodByName(test).Call(nil)
	return "passed"
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func equal[T any](expected, found T) {
	if !reflect.DeepEqual(expected, found) {
		panic(fmt.Sprintf("expected %v, found %v", expected, found))
	}
}
