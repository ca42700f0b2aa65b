package main

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
)

func main() {
	fmt.Println("starting")
	container, err := kafka.Run(context.Background(), os.Args[1])
	defer testcontainers.TerminateContainer(container, testcontainers.StopTimeout(0))
	if err != nil {
		panic(err)
	}
	brokers, err := container.Brokers(context.Background())
	if err != nil {
		panic(err)
	}
	fmt.Println("address", brokers[0])
	io.ReadAll(os.Stdin)
}
