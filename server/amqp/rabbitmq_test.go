package amqp

import (
	"testing"

	client "github.com/rabbitmq/amqp091-go"
)

type anonymousLogin struct{}

func (anonymousLogin) Mechanism() string { return "ANONYMOUS" }
func (anonymousLogin) Response() string  { return "" }

func TestAnonymousLoginAndCapabilities(t *testing.T) {
	_, _, address := start(t)
	c, err := client.DialConfig("amqp://"+address+"/", client.Config{SASL: []client.Authentication{anonymousLogin{}}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	capabilities, _ := c.Properties["capabilities"].(client.Table)
	if capabilities["consumer_priorities"] != true || capabilities["direct_reply_to"] != true {
		t.Errorf("the capabilities are %v", capabilities)
	}
}

func TestMessageLimitCanBeRaised(t *testing.T) {
	_, m, address := start(t)
	const size = 96 << 20 // the highest value of the setting
	m.largest.Store(size)
	ch := open(t, dial(t, address))
	declare(t, ch, "q")
	if err := ch.PublishWithContext(t.Context(), "", "q", false, false, client.Publishing{Body: make([]byte, size)}); err != nil {
		t.Fatal(err)
	}
	if q, err := ch.QueueDeclarePassive("q", true, false, false, false, nil); err != nil || q.Messages != 1 {
		t.Errorf("the queue has %d messages; %v", q.Messages, err)
	}
}
