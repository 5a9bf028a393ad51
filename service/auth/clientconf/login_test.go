package clientconf

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// login connects to a mock broker that accepts everything, and returns the mechanism and the message that it received.
func login(t *testing.T, c *Config) string {
	t.Helper()
	broker, err := kfake.NewCluster(kfake.NumBrokers(1))
	testkit.Must(t, err)
	defer broker.Close()
	var mechanism, message atomic.Value
	broker.Control(func(r kmsg.Request) (kmsg.Response, error, bool) {
		broker.KeepControl()
		switch r := r.(type) {
		case *kmsg.SASLHandshakeRequest:
			mechanism.Store(r.Mechanism)
			return r.ResponseKind(), nil, true
		case *kmsg.SASLAuthenticateRequest:
			message.Store(string(r.SASLAuthBytes))
			response := r.ResponseKind().(*kmsg.SASLAuthenticateResponse)
			if mechanism.Load() == "AWS_MSK_IAM" {
				response.SASLAuthBytes = []byte(`{"version": "2020_10_22"}`)
			}
			return response, nil, true
		}
		return nil, nil, false
	})
	client, err := kgo.NewClient(kgo.SeedBrokers(broker.ListenAddrs()...), kgo.SASL(c.SASL()...))
	testkit.Must(t, err)
	defer client.Close()
	testkit.Must(t, client.Ping(t.Context()))
	return fmt.Sprint(mechanism.Load(), " ", message.Load())
}

func TestTokenEndpoint(t *testing.T) {
	var issued atomic.Int32
	var moved atomic.Bool
	endpoint := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, secret, _ := r.BasicAuth()
		switch {
		case r.URL.Path != "/token":
			t.Error("the client has followed a redirect")
		case moved.Load():
			w.Header().Set("Location", "/elsewhere")
			http.Error(w, secret+r.FormValue("client_secret"), http.StatusTemporaryRedirect)
		case id+secret+r.FormValue("scope")+r.FormValue("grant_type") != "me"+"hush"+"a b"+"client_credentials":
			w.WriteHeader(http.StatusUnauthorized)
		default:
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"access_token": "t%d", "expires_in": 36000}`, issued.Add(1))
		}
	}))
	defer endpoint.Close()
	authorities := filepath.ToSlash(t.TempDir())
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: endpoint.Certificate().Raw})
	testkit.Must(t, os.WriteFile(authorities+"/ca.pem", certificate, 0o600))
	testkit.Must(t, os.WriteFile(authorities+"/README", []byte("no certificate"), 0o600))

	for _, file := range []string{
		`sasl.jaas.config=x.OAuthBearerLoginModule required clientId="me" clientSecret="hush" scope="a b" ` +
			`extension_logicalCluster="lkc" ssl.truststore.location="` + authorities + `/ca.pem";`,
		"sasl.mechanisms=OAUTHBEARER\nsasl.oauthbearer.method=OIDC\nsasl.oauthbearer.client.id=me\n" +
			"sasl.oauthbearer.client.secret=hush\nsasl.oauthbearer.scope=a b\n" +
			"sasl.oauthbearer.extensions=logicalCluster=lkc\nhttps.ca.location=" + authorities,
	} {
		issued.Store(0)
		moved.Store(false)
		c, err := parse([]byte(file), "security.protocol=SASL_PLAINTEXT",
			"sasl.oauthbearer.token.endpoint.url="+endpoint.URL+"/token")
		testkit.Must(t, err)
		testkit.Must(t, c.CheckToken())
		expect := func(token string) {
			t.Helper()
			if got := login(t, c); got != "OAUTHBEARER n,,\x01auth=Bearer "+token+"\x01logicalCluster=lkc\x01\x01" {
				t.Errorf("the broker has received %q, want the token %s", got, token)
			}
		}
		expect("t1")
		expect("t1")
		c.oauth.renewAt = time.Time{}
		expect("t2")
		moved.Store(true)
		c.oauth.renewAt = time.Time{}
		expect("t2")
		c.oauth.expires = time.Time{}
		if _, err := c.Token(t.Context()); !errors.Is(err, ErrNoToken) || strings.Contains(err.Error(), "hush") {
			t.Errorf("after the token has expired: %v", err)
		}
	}
}

func TestAmazonIAM(t *testing.T) {
	role := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"AccessKeyId": "assumed", "SecretAccessKey": "hush", "Expiration": "2100-01-01T00:00:00Z"}`)
	}))
	defer role.Close()
	file := filepath.Join(t.TempDir(), "credentials")
	testkit.Must(t, os.WriteFile(file, []byte("[msk]\naws_access_key_id=filed\naws_secret_access_key=hush"), 0o600))
	for name, value := range map[string]string{
		"AWS_SHARED_CREDENTIALS_FILE": file, "AWS_SECRET_ACCESS_KEY": "hush", "AWS_REGION": "eu-west-1",
		// With these, only the mock is asked for a role.
		"AWS_CONTAINER_CREDENTIALS_FULL_URI": role.URL, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "",
		"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": "", "AWS_WEB_IDENTITY_TOKEN_FILE": "",
	} {
		t.Setenv(name, value)
	}
	read := func(option, source string) (*Config, error) {
		return parse([]byte("security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\n" +
			"sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required " + option + ";\n" +
			"sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler\n" +
			"balsa.aws.credentials=" + filepath.ToSlash(source)))
	}
	const named = `awsProfileName="msk"`
	for _, x := range []struct{ exported, profile, option, source, key string }{
		{exported: "exported", profile: "msk", key: "exported"},
		{exported: "exported", option: named, key: "filed"},
		{profile: "msk", key: "filed"},
		{exported: "exported", source: "role", key: "assumed"},
		{exported: "exported", source: file, profile: "msk", key: "filed"},
		{exported: "exported", source: "env", option: named, key: "exported"},
		{key: "assumed"}, // The file has no default profile.
	} {
		t.Setenv("AWS_ACCESS_KEY_ID", x.exported)
		t.Setenv("AWS_PROFILE", x.profile)
		c, err := read(x.option, x.source)
		testkit.Must(t, err)
		got := login(t, c)
		key := `"` + x.key + "/"
		for _, want := range []string{"AWS_MSK_IAM {", key, "/eu-west-1/kafka-cluster/", "x-amz-signature"} {
			if !strings.Contains(got, want) || strings.Contains(got, "hush") || c.UsesPassword() {
				t.Errorf("%+v: the broker has received %s", x, got)
			}
		}
	}
	for option, source := range map[string]string{`awsProfileName="other"`: "", "": file, named: "env"} {
		c, err := read(option, source)
		testkit.Must(t, err)
		if _, _, err := c.SASL()[0].Authenticate(t.Context(), "broker:9098"); err == nil {
			t.Errorf("%s %s: another key has replaced the selected one", option, source)
		}
	}
	if _, err := read("", "id:hush"); err == nil || strings.Contains(err.Error(), "hush") {
		t.Errorf("a key in place of its source: %v", err)
	}
}
