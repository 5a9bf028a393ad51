package base

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/client/amqpclient"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// Commands that publish or consume messages use AMQP on the same port as Kafka clients.

func VHostFlag() cli.Flag {
	return &cli.StringFlag{Name: "vhost", Aliases: []string{"V"}, Value: "/", Usage: "virtual host `VHOST`"}
}

// ConnectAMQP opens an AMQP connection to the first reachable broker in --brokers. The caller closes the client.
func ConnectAMQP(c *cli.Context, o amqpclient.Options) (*amqpclient.Client, error) {
	a, err := ConnectorOf(c)
	if err != nil {
		return nil, err
	}
	if a.noSeeds != nil {
		return nil, a.noSeeds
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
		if _, refused := errors.AsType[*amqpclient.Error](err); refused {
			return nil, AMQPError(err)
		}
		last = err
	}
	if at := strings.Join(a.seeds, ","); a.tls == nil && isClosed(last) {
		switch {
		case a.speaksPlaintext(c.Context):
			return nil, Errorf(ExitUnreachable, "%s does not accept AMQP: it runs an older version, or is not Balsa", at)
		case a.speaksTLS(c.Context):
			return nil, Errorf(ExitUnreachable, "%s: %s", at, a.encryptedPort())
		}
	}
	return nil, a.connectError(c.Context, last)
}

// setAMQPCredentials adds the user and password to o. AMQP does not support SCRAM, so the password itself is sent.
func (a *Connector) setAMQPCredentials(o *amqpclient.Options) error {
	switch {
	case !a.conf.LogsIn():
	case !a.conf.UsesPassword():
		return Usagef("this command uses AMQP, which does not support %s; use --user with a password", a.conf.Mechanism)
	case a.tls == nil && a.conf.Mechanism != "PLAIN":
		return Usagef("this command uses AMQP, which would send the password over an unencrypted connection; use a " +
			"SASL_SSL port, or set sasl.mechanism=PLAIN")
	default:
		o.User, o.Password = a.conf.User, a.conf.Password
	}
	return nil
}

func (a *Connector) dialAMQP(ctx context.Context, address string, o amqpclient.Options) (*amqpclient.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*dialTimeout)
	defer cancel()
	conn, err := a.open(ctx, address)
	if err != nil {
		return nil, err
	}
	return amqpclient.New(ctx, conn, o)
}

// CloseAMQP closes a connection gracefully, which ensures that the broker has processed all acks.
func CloseAMQP(cl *amqpclient.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return AMQPError(cl.Close(ctx))
}

// AMQPError adds an exit code and a hint to an AMQP error from the broker.
func AMQPError(err error) error {
	if errors.Is(err, io.EOF) {
		return Errorf(ExitCode(err), "the broker closed the connection")
	}
	refused, ok := errors.AsType[*amqpclient.Error](err)
	if !ok {
		return err
	}
	text := strings.TrimPrefix(refused.Text, wire.ReplyName(refused.Code)+" - ")
	switch {
	case refused.Code == wire.NotFound && strings.Contains(text, "no queue"):
		text += "; balsa queue list shows those that exist, and balsa queue declare creates one"
	case refused.Code == wire.NotFound && strings.Contains(text, "no exchange"):
		text += "; balsa exchange list shows those that exist, and balsa exchange declare creates one"
	}
	code := ExitFailed
	switch {
	case refused.Code == wire.NotFound:
		code = ExitNotFound
	case refused.Code == wire.NotAllowed && strings.HasPrefix(text, "access to vhost") && strings.HasSuffix(text, "'"):
		code = ExitRefused // With a further reason, a connection limit is reached.
	case refused.Code != wire.AccessRefused:
	case strings.HasPrefix(text, "Login was refused"), strings.Contains(text, "' refused for user '"):
		code = ExitRefused // The reply code alone also stands for an exclusive consumer or an internal exchange.
	}
	return Errorf(code, "%s", text)
}

// CloseAfter closes the client after an operation that returned err. If err is not nil, it ignores any error from
// closing, because that error would only repeat err.
func CloseAfter(cl *amqpclient.Client, err error) error {
	if err == nil {
		return CloseAMQP(cl)
	}
	_ = CloseAMQP(cl)
	return nil
}
