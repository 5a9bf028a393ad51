package serve

import (
	"cmp"
	"errors"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
)

// SecureListener is the default listener name of a secured broker. The name also selects the security protocol.
const SecureListener = "SASL_SSL"

// secureAMQP is the standard address for AMQP over TLS.
const secureAMQP = "127.0.0.1:5671"

func secureFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "secure", EnvVars: []string{"BALSA_SECURE"},
		Usage: "enable TLS, authentication and ACLs for a new cluster; `PATH` is a file with a shared secret or a " +
			"join token, or a directory from balsa cert create; explicit settings take precedence",
	}
}

// ApplySecureDefaults adds the settings of a secured broker to the map `static`. Settings that are already in the map
// take precedence. The path names a file with a shared secret or a token, or a directory with certificates.
func ApplySecureDefaults(path string, static map[string]string) error {
	info, err := os.Stat(path)
	if err != nil {
		return base.Usagef("%s: %v; write a secret there with openssl rand -base64 32, or create a directory with "+
			"balsa cert create %s --hosts HOST", secureSource(path), errors.Unwrap(err), path)
	}
	setDefaults(static, map[string]string{
		"listeners":             SecureListener + "://127.0.0.1:9092",
		"balsa.amqp.listen":     SecureListener + "://" + secureAMQP,
		"balsa.http.security":   "login",
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":           "User:" + firstUser,
	})
	secureNames(static)
	if info.IsDir() {
		return useSecureDirectory(path, static)
	}
	setDefaults(static, map[string]string{config.ClusterSecretSetting: path})
	return nil
}

// useIssuedCertificate lets a broker whose cluster was closed by a command require TLS without a key store. The
// credentials in its data directory then take the place of a shared secret.
func useIssuedCertificate(static map[string]string) {
	all := strings.Join(slices.Collect(maps.Keys(static)), " ")
	protocols := static["listeners"] + static["balsa.amqp.listen"] + static["listener.security.protocol.map"]
	if !strings.Contains(strings.ToUpper(protocols), "SSL") || ownCredentials.MatchString(all) {
		return
	}
	dir := cmp.Or(static["log.dirs"], config.Default().DataDir())
	if credentials := filepath.Join(dir, datadir.SecretsFile); exists(credentials) {
		setDefaults(static, map[string]string{config.ClusterSecretSetting: credentials})
	}
}

// ownCredentials matches the settings that give a broker a certificate.
var ownCredentials = regexp.MustCompile(`ssl\.(keystore\.(location|key)|certificate\.location)`)

func setDefaults(static, defaults map[string]string) {
	for name, value := range defaults {
		if _, set := static[name]; !set {
			static[name] = value
		}
	}
}

// useSecureDirectory adds the settings that name the files of balsa cert create.
func useSecureDirectory(dir string, static map[string]string) error {
	in := func(name string) string { return filepath.Join(dir, name) }
	setDefaults(static, map[string]string{
		config.ClusterSecuritySetting: "require",
		"balsa.gossip.keys.location":  in("gossip.keys"),
		"balsa.first.users.location":  in("users"),
	})

	// Use the directory's certificates unless the settings name other files, or contain PEM text.
	if _, set := static["ssl.truststore.location"]; !set && static["ssl.truststore.certificates"] == "" {
		static["ssl.truststore.location"] = in("ca.crt")
	}
	for _, name := range []string{"ssl.keystore.location", "balsa.ssl.certificate.location", "ssl.keystore.key"} {
		if static[name] != "" {
			return nil
		}
	}
	own, err := ownCertificate(dir, static)
	static["ssl.keystore.location"] = own
	return err
}

// secureNames maps listeners whose name is not a protocol, such as EXTERNAL, to SASL_SSL. They would otherwise be
// unencrypted.
func secureNames(static map[string]string) {
	protocols := config.SplitList(static["listener.security.protocol.map"])
	for _, name := range slices.Concat(
		listenerNames(static["listeners"], config.AMQPName),
		listenerNames(static["balsa.amqp.listen"], config.AMQPName),
		listenerNames(static["balsa.rocketmq.listen"], config.RocketMQName),
	) {
		mapped := slices.ContainsFunc(protocols, func(p string) bool {
			known, _, _ := strings.Cut(p, ":")
			return strings.EqualFold(known, name)
		})
		if !mapped && !slices.Contains([]string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, strings.ToUpper(name)) {
			protocols = append(protocols, name+":"+SecureListener)
		}
	}
	if len(protocols) > 0 {
		static["listener.security.protocol.map"] = strings.Join(protocols, ",")
	}
}

// listenerNames returns the names in a list of listeners. An address without a name has the name bare.
func listenerNames(list, bare string) (names []string) {
	for _, l := range config.SplitList(list) {
		name, _, named := strings.Cut(l, "://")
		if !named {
			name = bare
		}
		names = append(names, name)
	}
	return names
}

// ownCertificate picks this broker's certificate among the files that balsa cert create wrote. It looks for a file
// named after an advertised host, the machine's hostname, or localhost. If none matches and the directory has only one
// certificate, it picks that certificate.
func ownCertificate(dir string, static map[string]string) (string, error) {
	hosts := []string{hostOf(static["balsa.cluster.advertise"])}
	for _, l := range append(config.SplitList(static["advertised.listeners"]), static["balsa.cluster.listen"]) {
		_, address, named := strings.Cut(l, "://")
		if !named {
			address = l
		}
		hosts = append(hosts, hostOf(address))
	}
	if name, err := os.Hostname(); err == nil {
		short, _, _ := strings.Cut(name, ".")
		hosts = append(hosts, name, short)
	}
	for _, h := range append(hosts, "localhost") {
		if h == "" {
			continue
		}
		if file := filepath.Join(dir, certFileName(h)); exists(file) {
			return file, nil
		}
	}
	all, err := filepath.Glob(filepath.Join(dir, "*.pem"))
	if err != nil {
		return "", base.Usagef("%s: %v", secureSource(dir), err)
	}
	switch len(all) {
	case 0:
		return "", base.Usagef("%s: there is no certificate; create one with balsa cert create %s --hosts "+
			"HOST", secureSource(dir), dir)
	case 1:
		return all[0], nil
	}
	return "", base.Usagef("%s: no certificate matches this broker; give its host with --cluster-advertise "+
		"HOST:PORT, or its file with --set ssl.keystore.location=%s", secureSource(dir), all[0])
}

func secureSource(dir string) string { return flagOrVariable("secure", dir) + " " + dir }

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return !errors.Is(err, os.ErrNotExist)
}
