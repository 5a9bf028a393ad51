package mirror

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/auth/clientconf"
)

// dialTimeout bounds the opening of a connection to the source, including the TLS handshake.
const dialTimeout = 10 * time.Second

// connection says how this broker connects to a mirror's source.
type connection struct {
	addresses []string // the bootstrap addresses
	file      string   // the file with the client properties, or "" if the mirror has none
	client    *clientconf.Config
}

// fileOf returns the path that a mirror's file of client properties would have, or "" if brokers read no such files.
func fileOf(dir, name string) string {
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, name+".properties")
}

// readConnection combines a mirror's settings with its file in the directory dir.
//
// The file alone decides how and where its credentials are sent (rule M14). The settings come from an API request, so
// they can only choose among the file's addresses, and cannot weaken its encryption.
func readConnection(dir, name string, settings map[string]string) (*connection, error) {
	if err := meta.CheckMirrorName(name); err != nil {
		return nil, err
	}
	c := &connection{addresses: config.SplitList(settings[config.MirrorBootstrap]), file: fileOf(dir, name)}
	err := fs.ErrNotExist
	if c.file != "" {
		c.client, err = clientconf.Read(c.file)
	}
	if errors.Is(err, fs.ErrNotExist) {
		if len(c.addresses) == 0 {
			return nil, fmt.Errorf("the source has no address: pass --from HOST:PORT, or write bootstrap.servers into %s",
				cmp.Or(c.file, "a file in balsa.mirror.dir"))
		}
		c.file, c.client = "", clientOf(settings)
		return c, nil
	}
	if err != nil {
		return nil, err
	}
	allowed := bootstrapAddresses(c.client.Brokers)
	if len(allowed) == 0 {
		return nil, fmt.Errorf("%s has no bootstrap.servers; add the addresses to which its credentials may be sent",
			c.file)
	}
	for _, address := range c.addresses {
		if !slices.ContainsFunc(allowed, func(a string) bool { return strings.EqualFold(a, address) }) {
			return nil, fmt.Errorf("%s is not among the bootstrap.servers of %s, so the file's credentials are not "+
				"sent there; add the address to the file, or leave out --from", address, c.file)
		}
	}
	if len(c.addresses) == 0 {
		c.addresses = allowed
	}
	if c.client.LogsIn() && c.client.Mechanism == "OAUTHBEARER" {
		if err := c.client.CheckToken(); err != nil {
			return nil, fmt.Errorf("%s: %w", c.file, err)
		}
	}
	if c.client.LogsIn() && c.client.UsesPassword() && (c.client.User == "" || c.client.Password == "") {
		return nil, fmt.Errorf("%s has no user name or no password; set sasl.jaas.config on one line, or "+
			"sasl.username and sasl.password", c.file)
	}
	return c, nil
}

// clientOf returns the client configuration of a mirror without a file.
func clientOf(settings map[string]string) *clientconf.Config {
	c := &clientconf.Config{Protocol: strings.TrimSpace(settings["security.protocol"])}
	if pem := settings["ssl.truststore.certificates"]; pem != "" {
		c.CA = clientconf.PEM{Setting: "ssl.truststore.certificates", Text: pem}
	}
	algorithm, set := settings["ssl.endpoint.identification.algorithm"]
	c.AnyHost = set && strings.TrimSpace(algorithm) == ""
	return c
}

// bootstrapAddresses parses the bootstrap.servers of a file. Like Kafka's clients, it ignores a prefix such as
// SASL_SSL://, and like librdkafka it assumes port 9092.
func bootstrapAddresses(list string) []string {
	addresses := config.SplitList(list)
	for i, address := range addresses {
		if _, rest, ok := strings.Cut(address, "://"); ok {
			address = rest
		}
		if _, _, err := net.SplitHostPort(address); err != nil {
			address = net.JoinHostPort(strings.Trim(address, "[]"), "9092")
		}
		addresses[i] = address
	}
	return addresses
}

// clientOptions reads a mirror's file and certificates, and returns the options of a Kafka client for the source.
func (s *Service) clientOptions(name string, settings map[string]string) (*connection, []kgo.Opt, error) {
	c, err := readConnection(s.node.Config().MirrorDir(), name, settings)
	if err != nil {
		return nil, nil, err
	}
	encryption, err := c.client.TLS()
	if err != nil {
		return nil, nil, err
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		conn, err := s.dial(ctx, network, address)
		if err != nil || encryption == nil {
			return conn, err
		}
		forHost := encryption.Clone()
		forHost.ServerName, _, _ = net.SplitHostPort(address) // the address has just been dialed
		encrypted := tls.Client(conn, forHost)
		if err := encrypted.HandshakeContext(ctx); err != nil {
			_ = conn.Close()
			return nil, err
		}
		return encrypted, nil
	}
	return c, []kgo.Opt{
		kgo.SeedBrokers(c.addresses...), kgo.Dialer(dial), kgo.SASL(c.client.SASL()...),
		kgo.ClientID("balsa-mirror-" + name), kgo.DisableClientMetrics(),
	}, nil
}

// fileQuestion asks a broker whether it can use a mirror's file with these settings.
type fileQuestion struct {
	Name     string
	Settings map[string]string
}

// methodFile returns the path of the file, or "" if the broker has none.
var methodFile = method[fileQuestion, string]("file")

func (s *Service) checkLocalFile(_ context.Context, q fileQuestion) (string, error) {
	c, _, err := s.clientOptions(q.Name, q.Settings)
	if err != nil {
		return "", err
	}
	return c.file, nil
}

// checkFiles checks that either all live brokers have a usable file for a mirror, or none has a file. Any broker may
// come to lead a partition or the controller.
func (s *Service) checkFiles(ctx context.Context, name string, settings map[string]string) error {
	var with, without []int32
	var file string
	var failed error
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	for _, o := range methodFile.CallAll(ctx, s.node, s.node.LiveBrokers(), fileQuestion{name, settings}) {
		switch _, refused := errors.AsType[*meta.Error](o.Err); {
		case refused:
			failed = fmt.Errorf("on broker %d: %w", o.Node, o.Err)
		case o.Err != nil: // the broker has just failed
		case o.Result == "":
			without = append(without, o.Node)
		default:
			with, file = append(with, o.Node), o.Result
		}
	}
	if failed == nil && len(with) > 0 && len(without) > 0 {
		return fmt.Errorf("broker %d has the file %s, but broker %d does not; copy it to every broker",
			slices.Min(with), file, slices.Min(without))
	}
	return failed
}
