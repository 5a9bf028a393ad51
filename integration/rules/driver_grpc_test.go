//go:build integration

package rules

import (
	"context"
	"net"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func dialGRPC(c *cell, user login) *rocketmqtest.GRPC {
	client := rocketmqtest.NewGRPC(func(context.Context) (net.Conn, error) { return c.dial(c.node.GRPCAddr) })
	client.User, client.Secret = user.name, user.password
	return client
}

func grpcError(err error) error {
	if rocketmqtest.CodeOf(err) == messaging.TooManyRequests {
		return errOverQuota
	}
	return err
}

func grpcSender(c *cell, user login, to *destination) (sendFunc, error) {
	client := dialGRPC(c, user)
	return func(m message) error {
		sent := rocketmqtest.Message(to.name, m.body)
		sent.SystemProperties.Keys = strings.Fields(m.key)
		sent.SystemProperties.MessageGroup = "lane-50" // selects the first of up to eight partitions
		_, err := client.Send(c.Context(), sent)
		return grpcError(err)
	}, nil
}

// grpcReader reads in a group with the name of the destination.
func grpcReader(c *cell, user login, from source) (receiveFunc, error) {
	client, group := dialGRPC(c, user), grpcGroup(from.destination)
	request := rocketmqtest.ReceiveRequest(group, from.name, time.Hour, 20*time.Second)
	request.BatchSize = 1
	return func() (delivery, error) {
		for {
			messages, err := client.Receive(c.Context(), request)
			if err != nil {
				return delivery{}, grpcError(err)
			}
			for _, m := range messages {
				return delivery{
					key: strings.Join(m.SystemProperties.Keys, " "), body: string(m.Body),
					accept: func() error { return client.Ack(c.Context(), group, m) },
					fail:   func() error { return client.Postpone(c.Context(), group, m, 0) },
				}, nil
			}
		}
	}, nil
}

func grpcGroup(d *destination) string { return "readers-" + d.name }
