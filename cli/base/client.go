package base

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/client/operations"
)

const (
	DefaultBrokers = "127.0.0.1:9092"
	dialTimeout    = 3 * time.Second
)

// ClientFlags returns a command's own flags, followed by the connection flags and --timeout.
func ClientFlags(own ...cli.Flag) []cli.Flag {
	return append(WithConnectFlags(own), &cli.DurationFlag{
		Name: "timeout", Value: 30 * time.Second, Usage: "maximum wait for a response",
	})
}

func brokersFlag() cli.Flag {
	return &cli.StringSliceFlag{
		Name: "brokers", Aliases: []string{"b", "bootstrap-server"}, DefaultText: DefaultBrokers,
		Usage: "bootstrap brokers: `HOST:PORT,...` [$BALSA_BROKERS]",
	}
}

// seedBrokers parses the values of --brokers, each of which is a comma-separated list. The default port is 9092.
func (a *Connector) seedBrokers(lists []string) ([]string, error) {
	var out []string
	for _, s := range lists {
		for b := range strings.SplitSeq(s, ",") {
			if b = strings.TrimSpace(b); b == "" {
				continue
			}
			address, err := a.seedAddress(b)
			if err != nil {
				return nil, err
			}
			out = append(out, address)
		}
	}
	if len(out) == 0 {
		out = []string{DefaultBrokers}
	}
	return out, nil
}

// seedAddress parses [LISTENER://]HOST[:PORT]. As in Kafka's clients, the listener's name selects no protocol.
func (a *Connector) seedAddress(given string) (string, error) {
	if strings.ContainsAny(given, `"'`) {
		return "", fmt.Errorf("%.100s is not HOST:PORT; remove the quotes", given)
	}
	name, address, named := strings.Cut(given, "://")
	if !named {
		name, address = "", given
	}
	if !strings.Contains(address, ":") && address != "" {
		address += ":9092"
	}
	name = strings.ToUpper(name)
	host, port, _ := net.SplitHostPort(address) // After an error, the port is empty.
	_, err := strconv.ParseUint(port, 10, 16)
	switch {
	case err != nil || strings.ContainsAny(host, "/@ ") || slices.Contains([]string{"HTTP", "HTTPS", "AMQPS"}, name):
		return "", fmt.Errorf("%.100q is not HOST:PORT", given)
	case (name == "SSL" || name == "SASL_SSL") && !a.conf.Encrypted():
		return "", fmt.Errorf("%s:// does not turn TLS on; use --ca-file, or -X security.protocol=%[1]s", name)
	}
	return address, nil
}

// Connect returns a Kafka client once a broker has responded, and fails quickly if none does. The caller closes the
// client.
func Connect(c *cli.Context, opts ...kgo.Opt) (*kgo.Client, error) {
	a, err := ConnectorOf(c)
	if err != nil {
		return nil, err
	}
	return a.Dial(c.Context, c.Duration("timeout"), opts...)
}

// Dial is like Connect, for callers that have no cli.Context.
func (a *Connector) Dial(ctx context.Context, timeout time.Duration, opts ...kgo.Opt) (*kgo.Client, error) {
	if a.noSeeds != nil {
		return nil, a.noSeeds
	}
	dialer := &brokerDialer{connector: a}
	opts = append(append(a.kafkaOptions(),
		clientIDIn(a.entered, a.clientID),
		kgo.SoftwareNameAndVersion("balsa", strings.ReplaceAll(Version, "+", "-")), // brokers reject Go's "+dirty"
		kgo.Dialer(dialer.dial),
		kgo.RetryTimeout(timeout),
		kgo.MetadataMinAge(50*time.Millisecond),
	), opts...)
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, Usagef("%v", err)
	}
	pingCtx, cancel := context.WithTimeout(ctx, min(timeout, 2*dialTimeout))
	defer cancel()
	outdated, err := probeSeeds(pingCtx, cl, a.seeds)
	if err != nil {
		cl.Close()
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		return nil, a.connectError(ctx, err)
	}
	if outdated.Fault != "" && a.warnings != nil {
		a.warned.Do(func() {
			fmt.Fprintf(a.warnings, "balsa: warning: %s; its answers may be out of date, so add another broker to "+
				"--brokers\n", outdated.Fault)
		})
	}
	dialer.avoided.Store(avoid(outdated.Others))
	dialer.answered.Store(true)
	return cl, nil
}

// WithAdmin runs f with an admin client and a context that ends after --timeout.
func WithAdmin(c *cli.Context, f func(ctx context.Context, adm operations.Client) error) error {
	cl, err := Connect(c)
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	adm := operations.NewClient(cl)
	adm.SetTimeoutMillis(int32(min(c.Duration("timeout"), time.Hour).Milliseconds()))
	return f(ctx, adm)
}

// CommandFormatter returns a function that formats a suggested command with the current connection flags.
func CommandFormatter(c *cli.Context) func(command string) string {
	at := repeatConnectFlags(c)
	return func(command string) string { return ProgramName() + " " + command + at }
}

// ProgramName returns the path by which the program was started, so that suggested commands can be pasted.
func ProgramName() string {
	if name := os.Args[0]; filepath.Base(name) == "balsa" {
		return name
	}
	return "balsa"
}

// brokerDialer opens the connections of one Kafka client.
//
// A published container port, a load balancer or a tunnel still accepts connections after its broker has died, and
// closes them at once. The Kafka client takes that for a TLS mismatch and gives up. Once any broker has answered, TLS
// cannot be the cause. From then on the dialer reports such a close as an aborted connection, which the client retries.
type brokerDialer struct {
	connector *Connector
	answered  atomic.Bool
	avoided   atomic.Pointer[avoidedBrokers]
}

func (d *brokerDialer) dial(ctx context.Context, _, address string) (net.Conn, error) {
	d.connector.contacts.record(address, errNoResponse)
	conn, err := d.connector.open(ctx, address)
	if err != nil && ctx.Err() == nil {
		d.connector.contacts.record(address, err)
	}
	if errors.Is(err, io.EOF) && d.answered.Load() {
		return nil, abortedError(nil)
	}
	if err != nil {
		return nil, err
	}
	return &brokerConn{Conn: conn, dialer: d, address: address}, nil
}

// open connects to an address, and performs the TLS handshake if TLS is configured.
func (a *Connector) open(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	dialer := net.Dialer{Timeout: dialTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", a.route(address))
	if err != nil || a.tls == nil {
		return conn, err
	}
	encrypted := tls.Client(conn, a.tlsFor(address))
	if err := encrypted.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, handshakeError{err}
	}
	return encrypted, nil
}

// handshakeError wraps a failed TLS handshake.
type handshakeError struct{ error }

func (e handshakeError) Unwrap() error { return e.error }

type brokerConn struct {
	net.Conn
	dialer  *brokerDialer
	address string
	read    atomic.Bool // true once any data has been received
}

func (c *brokerConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	switch {
	case n > 0:
		if !c.read.Swap(true) {
			c.dialer.connector.contacts.record(c.address, nil)
		}
	case errors.Is(err, io.EOF) && !c.read.Load() && c.dialer.answered.Load():
		err = abortedError(c.RemoteAddr())
		c.dialer.connector.contacts.record(c.address, err)
	}
	return n, err
}

// Write sends one whole request. If that fails, the Kafka client tries its next broker.
func (c *brokerConn) Write(p []byte) (int, error) {
	if c.dialer.avoided.Load().refuses(c.address, p) {
		return 0, abortedError(c.RemoteAddr())
	}
	return c.Conn.Write(p)
}

func abortedError(remote net.Addr) error {
	return &net.OpError{Op: "read", Net: "tcp", Addr: remote, Err: os.NewSyscallError("read", syscall.ECONNABORTED)}
}
