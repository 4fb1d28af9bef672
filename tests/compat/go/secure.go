// The security settings and the commands that ../secure.py defines.

package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

const quotaBytesPerSecond = 20000

type administrator interface {
	add(name, password string) error
	remove(name string) error
}

type securitySettings struct {
	tls                       *tls.Config // Nil for an open cluster.
	mechanism, user, password string
}

var security = readSecurity(os.Getenv("COMPAT_SECURITY"))

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func readSecurity(directory string) securitySettings {
	if directory == "" {
		return securitySettings{}
	}
	properties := map[string]string{}
	for _, line := range strings.Split(string(must(os.ReadFile(directory+"/librdkafka.properties"))), "\n") {
		key, value, _ := strings.Cut(line, "=")
		properties[key] = value
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(properties["ssl.ca.location"])))
	return securitySettings{&tls.Config{RootCAs: roots}, properties["sasl.mechanism"], properties["sasl.username"],
		properties["sasl.password"]}
}

// logError prints an error that a client reports outside the result of a call.
func logError(err error) {
	fmt.Fprintln(os.Stderr, err)
}

func consume(c client, topic, group string, stopped func() bool) error {
	m, err := c.member(topic, group)
	if err != nil {
		return err
	}
	defer m.close()
	for next := 0; !stopped(); time.Sleep(50 * time.Millisecond) {
		for records := m.records(); next < len(records); next++ {
			fmt.Println("received", records[next].value)
		}
	}
	return m.commit()
}

func runCommand(c client, command string, arguments []string) error {
	switch command {
	case "transact":
		return c.(transactor).transact(arguments[0])
	case "share":
		return runFranzShare()
	case "copy":
		return c.(transactor).copy(arguments[0], arguments[1], arguments[2])
	}
	var stop atomic.Bool
	go func() {
		io.Copy(io.Discard, os.Stdin)
		stop.Store(true)
	}()
	switch name := arguments[0]; command {
	case "produce":
		return c.produce(name, values(10, "v"), options{})
	case "stream":
		return c.produceForever(name, stop.Load, func(value string) { fmt.Println("acked", value) })
	case "consume":
		return consume(c, name, arguments[1], stop.Load)
	case "member":
		return runFranzMember(name, arguments[1], stop.Load)
	case "add":
		return c.(administrator).add(name, os.Getenv("COMPAT_NEW_PASSWORD"))
	default:
		return c.(administrator).remove(name)
	}
}
