//go:build integration

package rules

import (
	"fmt"
	"net"
	"strings"

	rocket "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

type rocketMQClient struct{ *rocketmqtest.Client }

func dialRocketMQ(c *cell, user login) (rocketMQClient, error) {
	conn, err := c.dial(c.node.GatewayAddr)
	if err != nil {
		return rocketMQClient{}, err
	}
	client := rocketmqtest.New(c.T, conn)
	client.Sign(user.name, user.password)
	return rocketMQClient{client}, nil
}

// call returns the body of the response, which is empty if a pull has found nothing.
func (r rocketMQClient) call(code rocket.Code, body string, fields ...rocket.Field) ([]byte, error) {
	select {
	case response := <-r.Start(code, []byte(body), fields...):
		switch {
		case response.Code == rocket.Success, response.Code == rocket.PullNotFound:
			return response.Body, nil
		case strings.Contains(response.Remark, "over its quota"):
			return nil, errOverQuota
		}
		return nil, fmt.Errorf("code %d: %s", response.Code, response.Remark)
	case <-r.Closed:
		return nil, net.ErrClosed
	}
}

// pull waits for the message at an offset.
func (r rocketMQClient) pull(group, name string, partition int32, offset int64) (rocket.Message, error) {
	for {
		body, err := r.call(rocket.PullMessage, "", rocketmqtest.PullFields(group, name, int(partition), offset)...)
		if err != nil {
			return rocket.Message{}, err
		}
		if len(body) > 0 {
			m, _, err := rocket.ReadMessage(body)
			return m, err
		}
	}
}

func rocketMQSender(c *cell, user login, to *destination) (sendFunc, error) {
	client, err := dialRocketMQ(c, user)
	return func(m message) error {
		var properties []string
		if m.key != "" {
			properties = []string{rocket.PropertyKeys, m.key}
		}
		_, err := client.call(rocket.SendMessageV2, m.body, rocketmqtest.SendFields(to.name, 0, properties...)...)
		return err
	}, err
}

func rocketMQReader(c *cell, user login, from source) (receiveFunc, error) {
	client, err := dialRocketMQ(c, user)
	return func() (delivery, error) {
		m, err := client.pull("readers", from.name, from.partition, from.offset)
		if err != nil {
			return delivery{}, err
		}
		from.offset = m.Offset + 1
		return delivery{key: m.Properties.Text(rocket.PropertyKeys), body: string(m.Body)}, nil
	}, err
}

func rocketMQManager(c *cell, user login) (manager, error) {
	client, err := dialRocketMQ(c, user)
	return manager{
		declare: func(name string, partitions int32) error {
			_, err := client.call(rocket.UpdateAndCreateTopic, "", rocket.Text("topic", name),
				rocket.Int("readQueueNums", partitions), rocket.Int("writeQueueNums", partitions))
			return err
		},
		delete: func(name string, _ condition) error {
			_, err := client.call(rocket.DeleteTopicInBroker, "", rocket.Text("topic", name))
			return err
		},
	}, err
}
