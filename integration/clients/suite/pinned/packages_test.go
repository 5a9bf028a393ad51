package pinned

// The packages whose tests are run: named here so that go.mod holds their versions and what they need.
import (
	_ "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	_ "github.com/michaelklishin/rabbit-hole/v3"
	_ "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"
)
