// Makes Go download and compile the modules that the guide's snippets import.
package main

import (
	_ "github.com/rabbitmq/amqp091-go"
	_ "github.com/twmb/franz-go/pkg/kgo"
	_ "github.com/twmb/franz-go/pkg/sasl/scram"
)

func main() {}
