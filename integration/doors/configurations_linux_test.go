//go:build integration

package doors

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A configuration is one way to run a broker.
type configuration struct {
	name string
	// open lists the ports that the operator has left open, or is everything.
	open  []int
	start func(*machine)
}

// everything stands for all ports of an open cluster.
var everything = []int{-1}

func (c configuration) isOpen(port int) bool {
	return slices.Equal(c.open, everything) || slices.Contains(c.open, port)
}

var configurations = []configuration{
	{"default", everything, func(m *machine) {
		m.serve(nil, "serve", "--schema-listen=127.0.0.1:8085", "--zeromq-listen=127.0.0.1:5557-5557")
		run(m.t, "zeromq", "bind", "5557", "--queue=tasks")
	}},
	{"installation", nil, func(m *machine) {
		m.serve(nil, append(m.manualCommand("install.md"), "--secure="+m.secret(), schemas, zeroMQ)...)
		admin := "--client-config=" + filepath.Join(m.dataDir(), "admin", "client.properties")
		run(m.t, "zeromq", "bind", "5557", "--queue=tasks", admin)
	}},
	{"own-certificates", nil, func(m *machine) {
		m.serve(nil, append(m.manualCommand("install.md"), "--secure="+m.certificates(), schemas)...)
	}},
	{"one-login", nil, func(m *machine) {
		m.serve(nil, slices.Concat(exposed, m.stores(), []string{"--kafka-listen=SASL_SSL://" + host + ":9092"})...)
	}},
	{"mutual-tls", nil, func(m *machine) {
		listener := []string{"--kafka-listen=SSL://" + host + ":9093", "--set=ssl.client.auth=required"}
		m.serve(nil, slices.Concat(exposed, m.stores(), listener)...)
	}},
	{"only-an-http-login", nil, func(m *machine) {
		m.serve(nil, append(exposed, "--kafka-listen="+host+":9092", "--set=balsa.http.security=plaintext-login")...)
	}},
	{"named-plaintext", []int{9092}, func(m *machine) {
		m.serve(nil, append(exposed, "--kafka-listen=PLAINTEXT://"+host+":9092,SASL_PLAINTEXT://"+host+":9093")...)
	}},
	{"closed-by-command", nil, func(m *machine) {
		args := append(exposed, "--kafka-listen=PLAINTEXT://"+host+":9092", "--amqp-listen="+host+":5672", zeroMQ)
		m.serve(nil, args...)
		run(m.t, "zeromq", "bind", "5557", "--queue=tasks", "--brokers="+host+":9092")
		run(m.t, "cluster", "close", "--dir="+filepath.Join(m.dir, "secure"), "--brokers="+host+":9092")
		m.broker.kill()
		m.serve(nil, args...)
	}},
	{"compose", everything, func(m *machine) { m.compose(false) }},
	{"compose-secured", nil, func(m *machine) { m.compose(true) }},
	{"manifests", everything, func(m *machine) { m.serve(m.podEnvironment("deploy/kubernetes"), "serve") }},
	{"chart", nil, func(m *machine) {
		// The default of the chart has the listeners of the secured manifests, and a secret instead of their files.
		secret := []string{"BALSA_SECURE=" + m.secret(), "BALSA_SSL_CERTIFICATE_LOCATION=", "BALSA_SSL_KEY_LOCATION="}
		m.serve(append(m.podEnvironment("deploy/kubernetes", "deploy/kubernetes-secure"), secret...), "serve")
	}},
	{"manifests-secured", nil, func(m *machine) {
		dir := m.certificates()
		own := filepath.Join(dir, host+".pem")
		files := []string{
			"BALSA_SECURE=" + dir, "BALSA_SSL_CERTIFICATE_LOCATION=" + own, "BALSA_SSL_KEY_LOCATION=" + own,
		}
		m.serve(append(m.podEnvironment("deploy/kubernetes", "deploy/kubernetes-secure"), files...), "serve")
	}},
	{"package", nil, func(m *machine) {
		if !strings.Contains(m.read("deploy/package/postinstall.sh"), "Environment=BALSA_SECURE=") {
			m.t.Fatal("the package does not give its service a secret, want BALSA_SECURE")
		}
		m.serve([]string{"BALSA_SECURE=" + m.secret()}, "serve", "--config-file=../../deploy/package/balsa.yaml")
	}},
}

const (
	schemas = "--schema-listen=" + host + ":8085"
	zeroMQ  = "--zeromq-listen=" + host + ":5557-5557"
)

// exposed puts the ports that have no listener name on the network.
var exposed = []string{
	"serve", "--http-listen=" + host + ":9644", schemas, "--cluster-listen=" + host + ":9192",
	"--gossip-listen=" + host + ":9193",
}

// machine is the place of one broker.
type machine struct {
	t      *testing.T
	dir    string
	broker *broker
}

func (m *machine) dataDir() string { return filepath.Join(m.dir, "data") }

// serve starts the broker as a cluster of its own. Later flags replace earlier ones and the environment.
func (m *machine) serve(env []string, args ...string) {
	alone := []string{"--node-id=1", "--data-dir=" + m.dataDir(), "--join=", "--bootstrap-expect=1"}
	m.broker = launch(m.t, env, slices.Concat(args, alone)...)
	m.broker.awaitReady(m.t)
}

func (m *machine) secret() string {
	name := filepath.Join(m.dir, "secret")
	testkit.Must(m.t, os.WriteFile(name, []byte(rand.Text()+rand.Text()), 0o600))
	return name
}

func (m *machine) certificates() string {
	dir := filepath.Join(m.dir, "certificates")
	run(m.t, "cert", "create", dir, "--hosts", host)
	return dir
}

func (m *machine) stores() []string {
	dir := m.certificates()
	return []string{
		"--set=ssl.keystore.location=" + filepath.Join(dir, host+".pem"),
		"--set=ssl.truststore.location=" + filepath.Join(dir, "ca.crt"),
	}
}

// read returns a file of the repository.
func (m *machine) read(name string) string {
	content, err := os.ReadFile(filepath.Join("../..", name))
	testkit.Must(m.t, err)
	return string(content)
}

// manualCommand returns the arguments of the first command for several brokers on a page.
func (m *machine) manualCommand(page string) []string {
	text := strings.ReplaceAll(m.read("docs/"+page), "\\\n", " ")
	found := regexp.MustCompile(`(?m)^    balsa (serve .*--node-id .*)$`).FindStringSubmatch(text)
	if found == nil || !strings.Contains(found[1], "--secure") {
		m.t.Fatalf("%s has the command %q, want balsa serve with --secure", page, found)
	}
	return strings.Fields(found[1])
}

// compose starts the first service of the compose file.
func (m *machine) compose(secured bool) {
	var file struct {
		Services map[string]struct {
			Command     []string
			Environment map[string]string
		}
	}
	defaults := regexp.MustCompile(`\$\{\w+:-([^}]*)\}`)
	testkit.Must(m.t, yaml.Unmarshal([]byte(defaults.ReplaceAllString(m.read("docker-compose.yml"), "$1")), &file))
	service := file.Services["broker-1"]

	var env, args []string
	for name, value := range service.Environment {
		env = append(env, name+"="+value)
	}
	if secured {
		env = append(env, "BALSA_SECURE="+m.certificates())
	}
	for _, arg := range service.Command {
		args = append(args, strings.ReplaceAll(arg, "broker-1", host))
	}
	m.serve(env, args...)
}

// podEnvironment returns the settings of the StatefulSets in some directories. Later values replace earlier ones.
func (m *machine) podEnvironment(dirs ...string) (env []string) {
	type container struct {
		Env []struct{ Name, Value string }
	}
	address := strings.NewReplacer("$(POD_IP)", host, "$(POD_NAME).balsa-brokers.$(POD_NAMESPACE).svc", host)
	for _, dir := range dirs {
		var set struct {
			Spec struct {
				Template struct {
					Spec struct{ Containers []container }
				}
			}
		}
		testkit.Must(m.t, yaml.Unmarshal([]byte(m.read(dir+"/statefulset.yaml")), &set))
		for _, v := range set.Spec.Template.Spec.Containers[0].Env {
			if strings.HasPrefix(v.Name, "BALSA_") && v.Value != "" {
				env = append(env, v.Name+"="+address.Replace(v.Value))
			}
		}
	}
	return env
}
