package server_test

import (
	"encoding/binary"
	"fmt"
	"maps"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/rocketmq"
)

// See teams_neighbours_test.go for what these tests assert.

// amqpRequests returns the methods of the codec that a client sends on a channel, and that have a response.
func amqpRequests() (requests []reflect.Type) {
	const firstClass, lastNumber = 40, 255 // The lower classes are those of the connection and the channel.
	byName := map[string]reflect.Type{}
	for class := uint32(firstClass); class <= lastNumber; class++ {
		for id := range uint32(lastNumber) {
			// Find the length of the method's empty arguments.
			payload := binary.BigEndian.AppendUint32(nil, class<<16|id)
			for ; len(payload) < 24 && class%5 == 0; payload = append(payload, 0) {
				if m, err := amqp.ReadMethod(payload); err == nil {
					byName[reflect.TypeOf(m).Elem().Name()] = reflect.TypeOf(m).Elem()
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if byName[name+"Ok"] != nil {
			requests = append(requests, byName[name])
		}
	}
	return requests
}

func (n *neighbours) amqpRequest(method reflect.Type) any {
	name := func() string { return n.value("", nil) }
	request := reflect.New(method)
	for field, v := range request.Elem().Fields() {
		switch {
		case !field.IsExported(), field.Name == "NoWait":
		case v.Kind() == reflect.Bool:
			v.SetBool((n.IntN(6) == 0) != (field.Name == "Durable"))
		case v.Kind() == reflect.String:
			v.SetString(n.value(field.Name, map[string][]string{"Type": {"fanout", "direct"}}))
		case field.Name == "PrefetchCount":
			v.SetUint(10)
		case v.Kind() == reflect.Map:
			tables := []amqp.Table{
				nil, nil,
				{"x-queue-type": "stream"},
				{"x-stream-offset": "first"},
				{"alternate-exchange": name()},
				{"x-message-ttl": int32(0), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": name()},
				{"x-message-ttl": int32(0), "x-dead-letter-exchange": ""},
				{"x-forward-exchange": "", "x-forward-routing-key": name()},
			}
			v.Set(reflect.ValueOf(tables[n.IntN(len(tables))]))
		}
	}
	return request.Interface()
}

func TestATeamsAdministratorGainsNothingOutsideWithAMQP(t *testing.T) {
	n, requests := startNeighbours(t), amqpRequests()
	var mu sync.Mutex // guards delivered
	var delivered []byte
	options := amqpclient.Options{User: "a-lead", Password: "secret", Delivered: func(d *amqpclient.Delivery) {
		mu.Lock()
		defer mu.Unlock()
		delivered = slices.Concat(delivered, d.Exchange, d.RoutingKey, d.Properties, d.Body)
	}}

	// Every refusal ends the client.
	var client *amqpclient.Client
	disconnect := func() {
		if client != nil {
			_ = client.Close(n.context())
			client = nil
		}
	}
	defer disconnect()
	n.run(12, func() {
		if client == nil {
			conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", n.logins)
			testkit.Must(t, err)
			options.VHost = n.pick(vhostNames)
			if client, err = amqpclient.New(n.context(), conn, options); err != nil {
				n.check("open", false, options.VHost, []byte(err.Error()))
				return
			}
			_, err = amqpclient.Call[any](n.context(), client, &amqp.BasicQos{PrefetchCount: 10})
			testkit.Must(t, err)
		}

		// A refused message fails the next call.
		if n.IntN(4) == 0 {
			properties := amqp.Properties{Headers: amqp.Table{"CC": []any{n.value("", nil)}}}
			_, _ = client.Publish(n.pick([]string{"", "tasks"}), n.value("", nil), false, properties.Append(nil), nil)
		}
		method := requests[n.IntN(len(requests))]
		request := n.amqpRequest(method)
		response, err := amqpclient.Call[any](n.context(), client, request)
		if err != nil {
			disconnect()
		}

		mu.Lock()
		defer mu.Unlock()
		n.check(method.Name(), err == nil, request, fmt.Appendf(delivered, "%s %v", response, err))
		delivered = nil
	})
}

// rocketMQFields are the fields of RocketMQ's requests. The single letters belong to the short form of a send.
var rocketMQFields = map[string][]string{
	"topic": nil, "consumerGroup": nil, "producerGroup": nil, "group": nil, "groupName": nil, "key": nil,
	"statsKey": nil, "topicList": nil, "originTopic": nil, "clientId": nil, "clientID": nil, "namespace": nil,
	"msgId": nil, "offset": nil, "a": nil, "b": nil,

	"queueId": {"0"}, "e": {"0"}, "queueOffset": {"0"}, "commitOffset": {"0", "1"}, "maxMsgNums": {"10"},
	"sysFlag": {"0", "4"}, "f": {"0"}, "subscription": {"*"}, "timestamp": {"0", "-1"}, "isForce": {"true"},
	"readQueueNums": {"1", "2"}, "writeQueueNums": {"1", "2"}, "perm": {"6", "4"}, "maxNum": {"10"},
	"beginTimestamp": {"0"}, "endTimestamp": {"9999999999999"}, "cleanOffset": {"true"}, "delayLevel": {"0", "-1"},
	"statsName": {"TOPIC_PUT_NUMS", "GROUP_GET_NUMS"}, "cluster": {rocketmq.Cluster},
}

const rocketMQBody = `{"groupName": %q, "consumerGroup": %[1]q, "group": %[1]q, "clientID": %[2]q, "clientId": %[2]q,
	"mqSet": [{"topic": %[3]q, "brokerName": "balsa", "queueId": 0}], "producerDataSet": [{"groupName": %[1]q}],
	"consumerDataSet": [{"groupName": %[1]q, "subscriptionDataSet": [{"topic": %[3]q, "subString": "*"}]}]}`

func TestATeamsAdministratorGainsNothingOutsideWithRocketMQ(t *testing.T) {
	n := startNeighbours(t)
	client := n.rocketMQAs("a-lead")
	send := func(code rocketmq.Code, body string, fields ...rocketmq.Field) *rocketmq.Command {
		select {
		case response := <-client.Start(code, []byte(body), fields...):
			return response
		case <-client.Closed:
			client = n.rocketMQAs("a-lead")
		case <-time.After(50 * time.Millisecond): // some refusals are silent
		}
		return &rocketmq.Command{Code: rocketmq.SystemError}
	}

	// Ask the broker which requests it serves.
	var codes []rocketmq.Code
	for code := range rocketmq.Code(4000) {
		if !strings.Contains(send(code, "").Remark, "does not support the request type") {
			codes = append(codes, code)
		}
	}

	n.run(30, func() {
		var fields []rocketmq.Field
		for _, name := range slices.Sorted(maps.Keys(rocketMQFields)) {
			value := n.value(name, rocketMQFields)
			if n.IntN(10) == 0 {
				value = n.pick([]string{rocketmq.RetryPrefix, rocketmq.DLQPrefix}) + value
			}
			fields = append(fields, rocketmq.Text(name, value))
		}
		code := codes[n.IntN(len(codes))]
		body := fmt.Sprintf(rocketMQBody, n.value("", nil), n.value("", nil), n.value("", nil))
		response := send(code, body, fields...)
		n.check(fmt.Sprint(code), response.Code == rocketmq.Success, fmt.Sprintf("%s", fields), response.Append(nil))
	})
}
