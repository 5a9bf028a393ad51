package base

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/neterr"
)

// otherDefaultPorts says what a broker's other default ports are for.
var otherDefaultPorts = map[string]string{
	"5671": "AMQP", "5672": "AMQP", "9644": "HTTP", "9876": "RocketMQ", "10911": "RocketMQ",
	"8081": "RocketMQ", "9192": "other brokers", "9193": "other brokers",
}

// connectError explains a failure to connect to any broker, and gives it an exit code.
func (a *Connector) connectError(ctx context.Context, err error) error {
	at := strings.Join(a.seeds, ",")
	if text := a.explainSecurityError(ctx, err); text != "" {
		return Errorf(ExitRefused, "%s: %s", at, text)
	}
	if reason := connectionLimitText.FindString(err.Error()); reason != "" {
		return Errorf(ExitUnreachable, "%s refuses the connection: %s", at, reason)
	}
	if protocol := answeringProtocol(err); protocol != "" {
		return Errorf(ExitUnreachable, "%s answers with %s, but --brokers needs the Kafka port", at, protocol)
	}
	_, port, _ := net.SplitHostPort(a.seeds[0])
	if use := otherDefaultPorts[port]; use != "" {
		return Errorf(ExitUnreachable, "no broker answers at %s (%.60v); port %s is normally for %s, but --brokers "+
			"needs the Kafka port", at, neterr.Cause(err), port, use)
	}
	if isClosed(err) {
		return Errorf(ExitUnreachable, "no broker answers at %s: the port accepts connections and closes them; the "+
			"broker behind it may be starting, listen on another address, or be at its connection limit", at)
	}
	return Errorf(ExitUnreachable, "no broker answers at %s (%w); check that it is running, or use --brokers",
		at, neterr.Cause(err))
}

// connectionLimitText finds a usage.TooManyConnections in a broker's message.
var connectionLimitText = regexp.MustCompile(`vhost '.*' has reached its limit of .*`)

// invalidSize matches the Kafka client's error for a response whose first four bytes are no possible size.
var invalidSize = regexp.MustCompile(`invalid (?:large|negative) response size (-?\d+)`)

// answeringProtocol names the protocol whose greeting the Kafka client has read as a size, or returns "".
func answeringProtocol(err error) string {
	found := invalidSize.FindStringSubmatch(err.Error())
	if found == nil {
		return ""
	}
	size, _ := strconv.ParseInt(found[1], 10, 32)
	switch greeting := binary.BigEndian.AppendUint32(nil, uint32(size)); {
	case string(greeting) == "AMQP", string(greeting) == "HTTP":
		return string(greeting)
	case greeting[0] == 0xFF: // the signature of ZMTP
		return "ZeroMQ"
	}
	return ""
}

// suspensionText finds an auth.SuspensionError in a broker's message. Kafka's protocol has no code for it.
var suspensionText = regexp.MustCompile(`vhost '.*' is suspended`)

// explainSecurityError describes a TLS or authentication failure and how to fix it. It returns "" for other errors.
func (a *Connector) explainSecurityError(ctx context.Context, err error) string {
	if e, ok := errors.AsType[*neterr.TLSError](neterr.Cause(err)); ok {
		return e.Error() + a.tlsAdvice(e.Fault)
	}
	switch {
	case errors.Is(err, kerr.UnsupportedSaslMechanism):
		return fmt.Sprintf("the broker does not support %s%s; set sasl.mechanism in the --client-config file",
			cmp.Or(a.conf.Mechanism, "SCRAM"), a.offeredMechanisms(ctx))
	case errors.Is(err, kerr.SaslAuthenticationFailed):
		if reason := suspensionText.FindString(err.Error()); reason != "" {
			return fmt.Sprintf("the broker refuses the login of %s: %s", a.identity(), reason)
		}
		return fmt.Sprintf("the broker refuses the login of %s: wrong user or password", a.identity())
	case isClosed(err):
		return a.explainClose(ctx, err)
	}
	return ""
}

// isClosed reports whether the other side closed a connection that it had accepted.
func isClosed(err error) bool {
	_, first := errors.AsType[*kgo.ErrFirstReadEOF](err)
	return first || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// explainClose is explainSecurityError for a closed connection. It returns "" unless a broker is behind the port.
func (a *Connector) explainClose(ctx context.Context, err error) string {
	_, handshake := errors.AsType[handshakeError](err)
	_, first := errors.AsType[*kgo.ErrFirstReadEOF](err)
	// The Kafka client uses this text if it has received nothing. Otherwise the broker has answered ApiVersions.
	answered := first && !strings.Contains(err.Error(), "broker requires TLS")
	switch {
	case handshake:
		if a.speaksPlaintext(ctx) {
			return "this port is not encrypted; use another port in --brokers, or set security.protocol=" +
				strings.ReplaceAll(a.conf.Protocol, "SSL", "PLAINTEXT")
		}
	case a.tls == nil && !answered:
		if a.speaksTLS(ctx) {
			return a.encryptedPort()
		}
	case a.conf.LogsIn():
		return fmt.Sprintf("the broker closed the connection while authenticating %s: wrong user or password, or "+
			"this port does not use SASL, or a connection limit is reached, or the broker is cut off from its "+
			"cluster and cannot check passwords; balsa health --http shows the broker's state", a.identity())
	case first:
		return "the broker closed the connection at the first request, so it probably requires authentication; use " +
			"--user or --client-config"
	}
	return ""
}

func (a *Connector) encryptedPort() string {
	return "this port is encrypted; use --ca-file, or a --client-config file with security.protocol=" +
		strings.ReplaceAll(a.conf.Protocol+"SSL", "PLAINTEXT", "")
}

func (a *Connector) identity() string {
	switch a.conf.Mechanism {
	case "OAUTHBEARER":
		return a.conf.TokenOrigin()
	case "AWS_MSK_IAM":
		return "the AWS access key"
	}
	return a.conf.User
}

// tlsAdvice returns a hint for a TLS failure, to be appended to the error message.
func (a *Connector) tlsAdvice(f neterr.Fault) string {
	switch f {
	case neterr.UnknownAuthority:
		if a.conf.CA.Given() {
			return fmt.Sprintf(". That CA is not in %s; use --ca-file with another file", a.conf.CA.Where())
		}
		return "; use --ca-file to trust that CA"
	case neterr.WrongHost:
		return "; use one of those names in --brokers, or issue a certificate for more --hosts with balsa cert create"
	case neterr.OutOfDate:
		return "; the broker needs a new certificate"
	case neterr.NoTLS:
		return "; this port is not encrypted: use another port in --brokers, or set security.protocol=" +
			strings.ReplaceAll(a.conf.Protocol, "SSL", "PLAINTEXT")
	case neterr.CertificateWanted, neterr.CertificateRefused:
		if a.tls == nil || len(a.tls.Certificates) == 0 {
			return "; set ssl.keystore.location in the --client-config file"
		}
		if leaf := a.tls.Certificates[0].Leaf; time.Now().After(leaf.NotAfter) {
			return fmt.Sprintf("; %s expired on %s", a.conf.Certificate.Where(), leaf.NotAfter.UTC().Format(time.DateOnly))
		}
		if f == neterr.CertificateWanted {
			return fmt.Sprintf("; the broker does not trust the CA that signed %s", a.conf.Certificate.Where())
		}
		return "; the client certificate is " + a.conf.Certificate.Where()
	case neterr.OtherFault:
	}
	return ""
}

// offeredMechanisms asks a broker for its SASL mechanisms and formats them for an error message.
func (a *Connector) offeredMechanisms(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(a.seeds...), kgo.Dialer((&brokerDialer{connector: a}).dial))
	if err != nil {
		return ""
	}
	defer cl.Close()
	request := kmsg.NewPtrSASLHandshakeRequest()
	request.Mechanism = "?"
	response, err := request.RequestWith(ctx, cl)
	if err != nil || len(response.SupportedMechanisms) == 0 {
		return ""
	}
	return ", only " + strings.Join(response.SupportedMechanisms, ", ")
}
