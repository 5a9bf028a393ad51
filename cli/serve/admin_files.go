package serve

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/server"
)

// writeAdminFiles leaves the CA's certificate in the data directory of a ready broker that has a shared secret. While
// the administrator has the first password, it adds that password and the client configurations. It replaces no file,
// and returns the path of ClientProperties if that exists.
func writeAdminFiles(s *server.Server, b *config.Broker) (properties string, err error) {
	if b.ClusterSecret() == "" {
		return "", nil
	}
	dir, err := filepath.Abs(filepath.Join(b.DataDir(), datadir.AdminDir))
	if err != nil {
		return "", err
	}
	authority, err := s.Authority()
	if err != nil {
		return "", err
	}
	files := []certFile{{name: "ca.crt", content: authority}}

	// The configurations are for a listener with TLS and SASL. An own key store has a CA that Balsa does not know.
	if password := s.FirstPassword(); password != "" {
		files = append(files, certFile{name: adminPasswordFile, content: []byte(password + "\n")})
		if l, ok := secureListener(b); ok {
			clients := clientFiles{Brokers: []string{l.Advertise}, User: firstUser, Password: password}
			clients.CA = filepath.Join(dir, "ca.crt")
			if t := b.TLS(l.Name); t.HasKeyStore() {
				clients.CA = cmp.Or(t.Truststore, t.Certificate, t.Keystore, clients.CA)
			}
			if clients.CA, err = filepath.Abs(clients.CA); err != nil {
				return "", err
			}
			samples, err := clients.files()
			if err != nil {
				return "", err
			}
			files = append(files, samples...)
		}
	}

	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	for _, f := range files {
		if name := filepath.Join(dir, f.name); !exists(name) {
			if err := replaceFile(name, f.content, false); err != nil {
				return "", err
			}
		}
	}
	if properties = filepath.Join(dir, ClientProperties); !exists(properties) {
		return "", nil
	}
	return properties, nil
}

// secureListener returns the first Kafka listener with TLS and SASL.
func secureListener(b *config.Broker) (server.Listener, bool) {
	a, _ := server.AddressesOf(b) // the broker has started with them
	for _, l := range a.Kafka {
		if tls, sasl := b.Protocol(l.Name); tls && sasl {
			return l, true
		}
	}
	return server.Listener{}, false
}
