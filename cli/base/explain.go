package base

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/neterr"
)

// connectError is the error of a command that no broker serves: in words, and with what to do.
func (a *Connector) connectError(ctx context.Context, err error) error {
	at := strings.Join(a.seeds, ",")
	if text := a.explainSecurityError(ctx, err); text != "" {
		return Errorf(ExitRefused, "%s: %s", at, text)
	}
	return Errorf(ExitUnreachable, "no broker answers at %s (%w); is it running? --brokers names others", at, neterr.Cause(err))
}

// explainSecurityError says what is wrong with encryption or login, and what to do. It returns "" if err has another reason.
func (a *Connector) explainSecurityError(ctx context.Context, err error) string {
	if e, ok := errors.AsType[*neterr.TLSError](neterr.Cause(err)); ok {
		return e.Error() + a.tlsAdvice(e.Fault)
	}
	_, handshake := errors.AsType[handshakeError](err)
	_, first := errors.AsType[*kgo.ErrFirstReadEOF](err)
	closed := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
	switch {
	case errors.Is(err, kerr.UnsupportedSaslMechanism):
		return fmt.Sprintf("the broker does not take %s%s; sasl.mechanism in the file of --client-config names another", cmp.Or(a.conf.Mechanism, "SCRAM"), a.offeredMechanisms(ctx))
	case errors.Is(err, kerr.SaslAuthenticationFailed):
		return fmt.Sprintf("the broker refuses the login of %s: wrong user or password", a.identity())
	case closed && handshake:
		return "the broker closes the connection when TLS begins, so this port is probably not encrypted; --brokers names another, or security.protocol is " +
			strings.ReplaceAll(a.conf.Protocol, "SSL", "PLAINTEXT")
	case closed && a.conf.LogsIn() && (first || a.tls != nil):
		return fmt.Sprintf("the broker closes the connection while %s logs in: wrong user or password, or it wants no login", a.identity())
	case !first:
		return ""
	case a.tls == nil && strings.Contains(err.Error(), "broker requires TLS"):
		return "the broker closes the connection at once, so this port is probably encrypted; --ca-file names the authority to trust, or --client-config a file with " +
			"security.protocol=" + strings.ReplaceAll(a.conf.Protocol+"SSL", "PLAINTEXT", "")
	case !a.conf.LogsIn():
		return "the broker closes the connection at the first request, so it probably asks for a login; --user logs in, or --client-config"
	}
	return ""
}

func (a *Connector) identity() string {
	if a.conf.Mechanism == "OAUTHBEARER" {
		return "the token in " + a.conf.TokenFile
	}
	return a.conf.User
}

// tlsAdvice is what to do about a fault of TLS.
func (a *Connector) tlsAdvice(f neterr.Fault) string {
	switch f {
	case neterr.UnknownAuthority:
		if a.conf.CA.Given() {
			return fmt.Sprintf(". It is not in %s; --ca-file names another file", a.conf.CA.Where())
		}
		return "; --ca-file names the file with the authority to trust"
	case neterr.WrongHost:
		return "; --brokers can name one of these, or balsa cert create makes a certificate for more --hosts"
	case neterr.OutOfDate:
		return "; the broker needs a new one"
	case neterr.NoTLS:
		return "; this port is not encrypted, so --brokers has to name another, or security.protocol is " + strings.ReplaceAll(a.conf.Protocol, "SSL", "PLAINTEXT")
	case neterr.CertificateWanted, neterr.CertificateRefused:
		if a.tls == nil || len(a.tls.Certificates) == 0 {
			return "; ssl.keystore.location in the file of --client-config names one"
		}
		if leaf := a.tls.Certificates[0].Leaf; time.Now().After(leaf.NotAfter) {
			return fmt.Sprintf("; %s expired on %s", a.conf.Certificate.Where(), leaf.NotAfter.UTC().Format(time.DateOnly))
		}
		if f == neterr.CertificateWanted {
			return fmt.Sprintf("; it does not trust the authority that signed %s", a.conf.Certificate.Where())
		}
		return "; it is " + a.conf.Certificate.Where()
	case neterr.OtherFault:
	}
	return ""
}

// offeredMechanisms asks a broker which mechanisms it takes.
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
	return ", but " + strings.Join(response.SupportedMechanisms, ", ")
}
