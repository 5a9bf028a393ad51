package mirror_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const password = "pa$$ w0rd"

// startSecured starts a source that needs SCRAM over TLS, and gives the broker its CA in the file ca.pem.
func startSecured(t *testing.T, b *broker) fake {
	from, until := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	ca, err := certs.NewAuthority("source", from, until)
	testkit.Must(t, err)
	issued, err := ca.Issue(pkix.Name{CommonName: "source"}, []string{"127.0.0.1"}, from, until.Add(-time.Minute))
	testkit.Must(t, err)
	pair, err := tls.X509KeyPair(issued, issued)
	testkit.Must(t, err)
	pem, _ := ca.PEM()
	b.writeFile("ca.pem", string(pem))
	roots := x509.NewCertPool()
	roots.AddCert(ca.Certificate)
	client := []kgo.Opt{
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(scram.Auth{User: "m", Pass: password}.AsSha512Mechanism()),
	}
	return startFake(t, client, kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"), kfake.EnableSASL(),
		kfake.Superuser("SCRAM-SHA-512", "m", password), kfake.TLS(&tls.Config{Certificates: []tls.Certificate{pair}}))
}

// javaProperties is a file as it is written for Kafka's tools on Windows.
func javaProperties(address, password string) string {
	return strings.ReplaceAll(fmt.Sprintf(`# the old cluster
bootstrap.servers = SASL_SSL://%s
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
    username="m" \
    password="%s";
ssl.truststore.type=PEM
ssl.truststore.location=ca.pem
request.timeout.ms=60000
`, address, password), "\n", "\r\n")
}

func TestSourceWithSCRAMOverTLS(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	src := startSecured(t, b)
	src.produce("orders", "a")
	failsWith(t, b.tryCreate(""), "pass --from")
	failsWith(t, b.tryCreate(src.address), "old.properties on every broker")
	failsWith(t, b.tryCreate(src.address, "security.protocol", "SSL"), "ssl.truststore.location")
	failsWith(t, b.tryCreate(src.address, "sasl.password", password), "cannot be stored")
	b.writeFile("old.properties", strings.Replace(javaProperties(src.address, password), `"m" \`, `"m"`, 1))
	failsWith(t, b.tryCreate(""), "no user name or no password")
	b.writeFile("old.properties", javaProperties(src.address, "wrong"))
	failsWith(t, b.tryCreate(""), "old.properties")

	b.writeFile("old.properties", javaProperties(src.address, password))
	failsWith(t, b.tryCreate(""), "the source requires a login")

	// A setting cannot weaken the file.
	b.create("", 1, "security.protocol", "PLAINTEXT", config.MirrorAccepted, api.NoticeSecurity)
	b.reads("orders", "0:a")
	testkit.Must(t, equal(b.status().Source, src.address))
	for _, path := range []string{"/v1/mirrors/old", "/v1/log", "/v1/metadata", "/v1/config"} {
		body, status, err := b.api.Raw(t.Context(), http.MethodGet, path, 1<<20)
		if err != nil || status != http.StatusOK || strings.Contains(string(body), password) {
			t.Errorf("%s: %d %s: %v", path, status, body, err)
		}
	}
}

func TestRuleM14CredentialsGoOnlyToAddressesOfTheirFile(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	sasl := []kfake.Opt{kfake.NumBrokers(1), kfake.EnableSASL(), kfake.Superuser("PLAIN", "m", password)}
	src, other := startFake(t, nil, sasl...), startFake(t, nil, sasl...)
	contacts := other.Fault(kfake.Fault{Observe: true, Count: -1})
	login := "security.protocol=sasl_plaintext\nsasl.mechanisms=PLAIN\nsasl.username=m\nsasl.password=" + password + "\n"
	b.writeFile("old.properties", login)
	failsWith(t, b.tryCreate(other.address), "has no bootstrap.servers")
	b.writeFile("old.properties", login+"bootstrap.servers="+src.address)
	failsWith(t, b.tryCreate(other.address), "is not among the bootstrap.servers")
	failsWith(t, b.tryCreate(src.address+","+other.address), "is not among the bootstrap.servers")
	testkit.Must(t, b.tryCreate(src.address, config.MirrorAccepted, api.NoticeSecurity))
	b.refuses(api.MirrorAlter, api.MirrorChange{Settings: map[string]*string{config.MirrorBootstrap: &other.address}},
		"is not among the bootstrap.servers")
	testkit.Must(t, equal(contacts.Hits(), 0))
}

func TestRuleM3RoundsRefuseAnotherCluster(t *testing.T) {
	t.Parallel()
	src := startFake(t, nil, kfake.ClusterID("source"), kfake.SeedTopics(1, "orders"))
	other := startFake(t, nil, kfake.ClusterID("other"), kfake.SeedTopics(1, "orders", "foreign"))
	b := startBroker(t)
	failsWith(t, b.tryCreate(b.address), "the source is this cluster")
	b.writeFile("old.properties", "bootstrap.servers="+src.address)
	b.create("", 1)
	b.writeFile("old.properties", "bootstrap.servers="+other.address)
	b.do(api.MirrorAlter, api.MirrorChange{Settings: map[string]*string{config.MirrorRefresh: new("101")}})
	m := b.await("the refusal", func(m *api.Mirror) bool { return strings.Contains(m.Error, "another cluster answers") })
	testkit.Must(t, equal(m.TopicCount, 1))
}

// A broker that the source lists may belong to another cluster, for example after its address was reused.
func TestRuleM3EveryConnectionOfRoundIsChecked(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.ClusterID("source")), startBroker(t)
	src.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		src.KeepControl()
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		resp.ClusterID = new("other")
		return resp, nil, src.CurrentNode() == 1
	})
	testkit.Must(t, b.tryCreate(src.address))
	b.await("the refusal", func(m *api.Mirror) bool {
		return strings.Contains(m.Error, "broker 1 of the source: another cluster answers")
	})
}

func TestRequestsAboutMirrorsAreChecked(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	for _, c := range []struct {
		header, path, body string
		want               int
	}{
		{"", "/v1/mirrors", `{"name":"old"}`, http.StatusForbidden},
		{"", "/v1/mirrors/old/failover", "", http.StatusForbidden},
		{"yes", "/v1/mirrors/old/failover", "", http.StatusNotFound},
		{"yes", "/v1/mirrors/old/failover", `{"topic":"orders"}`, http.StatusBadRequest},
		{"yes", "/v1/mirrors", `{"name":"../old"}`, http.StatusConflict},
		{"yes", "/v1/mirror-reversal", `{"cluster_id":"another"}`, http.StatusConflict},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, b.api.Root+c.path, strings.NewReader(c.body))
		testkit.Must(t, err)
		req.Header.Set(api.MirrorHeader, c.header)
		resp, err := http.DefaultClient.Do(req)
		testkit.Must(t, err)
		testkit.Must(t, resp.Body.Close())
		if resp.StatusCode != c.want {
			t.Errorf("%+v: %s", c, resp.Status)
		}
	}
}
