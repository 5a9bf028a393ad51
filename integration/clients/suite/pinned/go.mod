module github.com/balsa-broker/balsa/integration/clients/suite/pinned

go 1.27.0

require (
	github.com/ThreeDotsLabs/watermill-amqp/v3 v3.0.2
	github.com/michaelklishin/rabbit-hole/v3 v3.5.0
	github.com/rabbitmq/rabbitmq-amqp-go-client v0.4.0
)

require (
	github.com/Azure/go-amqp v1.5.0 // indirect
	github.com/ThreeDotsLabs/watermill v1.5.1 // indirect
	github.com/cenkalti/backoff/v3 v3.2.2 // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/hashicorp/errwrap v1.1.0 // indirect
	github.com/hashicorp/go-multierror v1.1.1 // indirect
	github.com/lithammer/shortuuid/v3 v3.0.7 // indirect
	github.com/oklog/ulid v1.3.1 // indirect
	github.com/pkg/errors v0.9.1 // indirect
	github.com/rabbitmq/amqp091-go v1.10.0 // indirect
)
