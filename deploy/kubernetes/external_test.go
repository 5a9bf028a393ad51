package kubernetes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
	amqp "github.com/rabbitmq/amqp091-go"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// An externalMode has values, and the addresses of broker 2 that values.yaml promises for them.
type externalMode struct{ values, kafka, amqp, rocketMQ string }

func TestClientsOutsideReachEveryBroker(t *testing.T) {
	for name, mode := range map[string]externalMode{
		"NodePort": {"external: {allowAnonymous: true}", nodeIP + ":30092", nodeIP + ":30672", nodeIP + ":30872"},
		"LoadBalancer": {
			`{security: {enabled: true}, external: {host: "127.0.1.{id}"}}`,
			"127.0.1.2:9092", "127.0.1.2:5671", "127.0.1.2:9876",
		},
		"ClusterIP": {
			`external: {allowAnonymous: true, host: "127.0.1.{id}", ports: {kafka: "1909{id}", rocketmqGateway: 7000}}`,
			"127.0.1.2:19092", "127.0.1.2:5672", "127.0.1.2:9876",
		},
		"None": {
			`external: {allowAnonymous: true, host: "10.244.0.{id}", ports: {kafka: 9094, rocketmqGateway: 10921}}`,
			"10.244.0.2:9094", "10.244.0.2:5672", "10.244.0.2:9877",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPods(t, func(p pods) {
				m := render(t, mode.values, "--set=external.enabled=true,external.type="+name)
				if name == "None" && m.services["balsa-1-external"] != nil {
					t.Error("there are external Services")
				}
				var admin login
				if strings.Contains(mode.values, "security") {
					admin = createSecrets(t, p.dir+"/secure")
				}
				for id := 1; id <= 3; id++ {
					p.start(m, id)
					expose(t, m, id)
				}
				p.awaitReady(m)
				mode.useClients(t, admin)
			})
		})
	}
}

// login has the administrator's credentials. It is empty without security.
type login struct {
	clientConfig, password string
	tls                    *tls.Config
}

func createSecrets(t *testing.T, dir string) login {
	program{path: balsa(t)}.must(t, "", "cert", "create", dir, "--hosts", "*.balsa-brokers.default.svc",
		"--also", "127.0.1.1,127.0.1.2,127.0.1.3", "--brokers", "127.0.1.2:9092")
	for _, name := range []string{"/tls.crt", "/tls.key"} {
		testkit.Must(t, os.Symlink("_.balsa-brokers.default.svc.pem", dir+name))
	}
	password, err := os.ReadFile(dir + "/admin.password")
	testkit.Must(t, err)
	ca, err := os.ReadFile(dir + "/ca.crt")
	testkit.Must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return login{dir + "/client.properties", strings.TrimSpace(string(password)), &tls.Config{RootCAs: roots}}
}

// useClients sends to partitions on all brokers with RocketMQ, reads them with Kafka, and uses a queue with AMQP.
func (mode externalMode) useClients(t *testing.T, admin login) {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	command := program{balsa(t), []string{"BALSA_BROKERS=" + mode.kafka, "BALSA_CLIENT_CONFIG=" + admin.clientConfig}}
	url, credentials := "amqp://"+mode.amqp, primitive.Credentials{}
	if admin.tls != nil {
		url = "amqps://admin:" + admin.password + "@" + mode.amqp
		credentials = primitive.Credentials{AccessKey: "admin", SecretKey: "the-secret-for-signatures"}
		command.must(t, credentials.SecretKey, "user", "secret", "admin", "--secret-file", "-")
	}
	command.must(t, "", "topic", "create", "orders", "--partitions=3", "--replication-factor=1")

	rlog.SetLogLevel("fatal")
	sender, err := producer.NewDefaultProducer(
		producer.WithNsResolver(primitive.NewPassthroughResolver([]string{mode.rocketMQ})), producer.WithRetry(0),
		producer.WithTls(admin.tls != nil), producer.WithCredentials(credentials),
		producer.WithSendMsgTimeout(testkit.Timeout))
	testkit.Must(t, err)
	testkit.Must(t, sender.Start())
	defer sender.Shutdown()
	for range 3 {
		_, err := sender.SendSync(ctx, primitive.NewMessage("orders", []byte("tea")))
		testkit.Must(t, err)
	}
	contains(t, command.must(t, "", "consume", "orders", "--format=%p=%v "), "0=tea", "1=tea", "2=tea")

	conn, err := amqp.DialTLS(url, admin.tls)
	testkit.Must(t, err)
	defer conn.Close()
	channel, err := conn.Channel()
	testkit.Must(t, err)
	_, err = channel.QueueDeclare("jobs", true, false, false, false, nil)
	testkit.Must(t, err)
	testkit.Must(t, channel.PublishWithContext(ctx, "", "jobs", false, false, amqp.Publishing{Body: []byte("pack")}))
	deliveries, err := channel.ConsumeWithContext(ctx, "jobs", "", true, false, false, false, nil)
	testkit.Must(t, err)
	contains(t, string((<-deliveries).Body), "pack")
}

// expose stands in for kube-proxy and the load balancers: it forwards the ports of the external Services that select a
// pod, if the network policy admits them. The load balancer of broker N has the address 127.0.1.N.
func expose(t *testing.T, m manifests, id int) {
	pod := labels.Set(maps.Clone(m.set.Spec.Template.Labels))
	pod["statefulset.kubernetes.io/pod-name"] = fmt.Sprint(m.set.Name, "-", id)
	targets := map[string]int32{}
	for _, c := range m.broker().Ports {
		admits := func(p networkingv1.NetworkPolicyPort) bool { return p.Port.StrVal == c.Name }
		if slices.ContainsFunc(m.network.Spec.Ingress[0].Ports, admits) {
			targets[c.Name] = c.ContainerPort
		}
	}
	for name, s := range m.services {
		if !strings.HasSuffix(name, "-external") || !labels.SelectorFromSet(s.Spec.Selector).Matches(pod) {
			continue
		}
		for _, port := range s.Spec.Ports {
			address := fmt.Sprintf("127.0.1.%d:%d", id, port.Port)
			if s.Spec.Type == corev1.ServiceTypeNodePort {
				address = fmt.Sprint(nodeIP, ":", port.NodePort)
			}
			l, err := net.Listen("tcp", address)
			testkit.Must(t, err)
			t.Cleanup(func() { l.Close() })
			go forward(l, fmt.Sprint(podIP(id), ":", targets[port.TargetPort.StrVal]))
		}
	}
}

func forward(l net.Listener, target string) {
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	for {
		client, err := l.Accept()
		if err != nil {
			return
		}
		broker, err := net.Dial("tcp", target)
		if err != nil {
			client.Close()
			continue
		}
		go pipe(client, broker)
		go pipe(broker, client)
	}
}
