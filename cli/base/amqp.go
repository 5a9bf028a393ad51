package base

import (
	"context"
	"errors"
	"io"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/amqp/client"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// Commands that publish or take messages speak AMQP with a broker, on the address that Kafka clients use.

func VHostFlag() cli.Flag {
	return &cli.StringFlag{Name: "vhost", Aliases: []string{"V"}, Value: "/", Usage: "the virtual host `VHOST`"}
}

// ConnectAMQP opens AMQP with the first of --brokers that answers. The caller closes the client.
func ConnectAMQP(c *cli.Context, o client.Options) (*client.Client, error) {
	a, err := ConnectorOf(c)
	if err != nil {
		return nil, err
	}
	if err := a.setAMQPCredentials(&o); err != nil {
		return nil, err
	}
	o.VHost, o.Name = c.String("vhost"), "balsa "+CommandPath(c)
	var last error
	for _, address := range a.seeds {
		cl, err := a.dialAMQP(c.Context, address, o)
		if err == nil {
			return cl, nil
		}
		if c.Context.Err() != nil {
			return nil, context.Cause(c.Context)
		}
		if _, refused := errors.AsType[*client.Error](err); refused {
			return nil, AMQPError(err)
		}
		last = err
	}
	if a.tls == nil && (errors.Is(last, io.EOF) || errors.Is(last, syscall.ECONNRESET)) {
		return nil, Errorf(ExitUnreachable, "%s speaks no AMQP: it is of an older version, or not Balsa, or wants encryption: "+
			"--client-config or --ca-file", strings.Join(a.seeds, ","))
	}
	return nil, a.connectError(c.Context, last)
}

// setAMQPCredentials puts the login into the options. AMQP has no SCRAM, so the password itself is sent.
func (a *Connector) setAMQPCredentials(o *client.Options) error {
	switch {
	case !a.conf.LogsIn():
	case a.conf.Mechanism == "OAUTHBEARER":
		return Usagef("commands for messages speak AMQP, which has no OAUTHBEARER; --user names a user with a password")
	case a.tls == nil && a.conf.Mechanism != "PLAIN":
		return Usagef("commands for messages speak AMQP, which sends the password itself. This connection is not encrypted: use a port with SASL_SSL, or sasl.mechanism=PLAIN")
	default:
		o.User, o.Password = a.conf.User, a.conf.Password
	}
	return nil
}

func (a *Connector) dialAMQP(ctx context.Context, address string, o client.Options) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*dialTimeout)
	defer cancel()
	conn, err := a.open(ctx, address)
	if err != nil {
		return nil, err
	}
	return client.New(ctx, conn, o)
}

// CloseAMQP ends a connection in order: the broker has taken all acks then.
func CloseAMQP(cl *client.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return AMQPError(cl.Close(ctx))
}

// AMQPError gives a refusal of the broker its exit code, and a hint what to do.
func AMQPError(err error) error {
	refused, ok := errors.AsType[*client.Error](err)
	if !ok {
		return err
	}
	text := strings.TrimPrefix(refused.Text, wire.ReplyName(refused.Code)+" - ")
	switch {
	case refused.Code == wire.NotFound && strings.Contains(text, "no queue"):
		text += "; balsa queue list shows those that exist, and balsa queue declare makes one"
	case refused.Code == wire.NotFound && strings.Contains(text, "no exchange"):
		text += "; balsa exchange list shows those that exist, and balsa exchange declare makes one"
	}
	code := ExitFailed
	if refused.Code == wire.NotFound {
		code = ExitNotFound
	}
	return Errorf(code, "%s", text)
}

// CloseAfter closes the client in order. After an error nothing more is to be heard from the broker.
func CloseAfter(cl *client.Client, err error) error {
	if err == nil {
		return CloseAMQP(cl)
	}
	_ = CloseAMQP(cl)
	return nil
}

// MaxUnconfirmed is how many messages may wait for their confirm.
const MaxUnconfirmed = 10_000
