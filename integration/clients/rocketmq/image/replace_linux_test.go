package image

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A password applies to data that had none, can be changed, and stops the broker when it is removed.
func checkRabbitMQService(t *testing.T, e engine) {
	o := options{ports: map[int]int{5672: 0, 9644: 0}, volumes: map[string]string{"/var/lib/rabbitmq": "data"}}
	c := startHealthy(t, e, o)
	balsa(t, c, "queue declare kept")
	c.remove()
	for password, wrong := range map[string]string{"one": "two", "two": "one"} {
		o.env = []string{"RABBITMQ_DEFAULT_USER=u", "RABBITMQ_DEFAULT_PASS=" + password, "RABBITMQ_DEFAULT_VHOST=shop"}
		c = startHealthy(t, e, o)
		amqp, console := "@"+c.published(5672)+"/shop", "@"+c.published(9644)
		testkit.Must(t, e.onHost(t, "amqp=u:"+password+amqp, "login=u:"+password+console))
		contains(t, fmt.Sprint(e.onHost(t, "amqp=u:"+wrong+amqp)), "Exception (403)")
		_, err := c.exec("balsa", "topic", "list")
		contains(t, fmt.Sprint(err), "requires authentication")
		const login = " --user u -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.password="
		contains(t, balsa(t, c, "queue list"+login+password), "kept")
		c.remove()
	}

	// The broker refuses to serve without a login. The password alone does not reopen data that has had other security.
	account := o.env
	o.env = nil
	contains(t, runOnce(t, e, o), "this cluster was secured")
	o.env = []string{"BALSA_LISTENERS=SASL_PLAINTEXT://127.0.0.1:9092"}
	startHealthy(t, e, o).remove()
	o.env = account
	contains(t, runOnce(t, e, o), "this cluster was secured")
}

// A changed password outlasts a restart, and another name in the variables deletes the former user.
func checkRevokedAccount(t *testing.T, e engine) {
	o := options{ports: map[int]int{5672: 0, 9644: 0}, volumes: map[string]string{"/var/lib/rabbitmq": "data"}}
	start := func(user, password, works, refused string) container {
		o.env = []string{"RABBITMQ_DEFAULT_USER=" + user, "RABBITMQ_DEFAULT_PASS=" + password}
		c := startHealthy(t, e, o)
		amqp := "@" + c.published(5672) + "/"
		testkit.Must(t, e.onHost(t, "amqp="+works+amqp))
		contains(t, fmt.Sprint(e.onHost(t, "amqp="+refused+amqp)), "Exception (403)")
		return c
	}
	c := start("u", "leaked", "u:leaked", "u:changed")
	testkit.Must(t, e.onHost(t, "password=u:leaked@"+c.published(9644)))
	c.remove()
	start("u", "leaked", "u:changed", "u:leaked").remove()
	start("v", "other", "v:other", "u:changed").remove()
}

// changePassword gives the user of USER:PASSWORD@ADDRESS the password "changed".
func changePassword(ctx context.Context, address, _ string) error {
	user, _, _ := strings.Cut(address, ":")
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+address+"/api/users/"+user,
		strings.NewReader(`{"password": "changed"}`))
	if err != nil {
		return err
	}
	response, err := (&http.Client{Transport: new(http.Transport)}).Do(request)
	if err != nil {
		return err
	}
	response.Body.Close()
	if response.StatusCode != http.StatusNoContent {
		return fmt.Errorf("changing the password: %s", response.Status)
	}
	return nil
}

// useLogin checks that the HTTP port at USER:PASSWORD@ADDRESS needs this login, from tools and from browsers.
func useLogin(_ context.Context, address, _ string) error {
	credentials, host, _ := strings.Cut(address, "@")
	user, password, _ := strings.Cut(credentials, ":")
	jar, _ := cookiejar.New(nil)
	client := &http.Client{Jar: jar, Transport: new(http.Transport), Timeout: testkit.Timeout}
	for at, want := range map[string]int{host: http.StatusUnauthorized, address: http.StatusOK} {
		response, err := client.Get("http://" + at + "/api/queues")
		if err != nil {
			return err
		}
		response.Body.Close()
		if response.StatusCode != want {
			return fmt.Errorf("%s: %s", at, response.Status)
		}
	}
	return submitLogin(client, "http://"+host+"/console/login", url.Values{"user": {user}, "password": {password}})
}

func submitLogin(client *http.Client, page string, form url.Values) error {
	response, err := client.Get(page)
	if err != nil {
		return err
	}
	html, _ := io.ReadAll(response.Body)
	response.Body.Close()
	_, token, _ := strings.Cut(string(html), `name="token" value="`)
	token, _, _ = strings.Cut(token, `"`)
	form.Set("token", token)
	response, err = client.PostForm(page, form)
	if err != nil {
		return err
	}
	response.Body.Close()
	if page := response.Request.URL.Path; response.StatusCode != http.StatusOK || page != "/console/overview" {
		return fmt.Errorf("the login ends at %s: %s", page, response.Status)
	}
	if cookie := response.Request.Response.Cookies()[0]; cookie.Secure {
		return fmt.Errorf("a browser on another machine would drop the cookie %s", cookie.Name)
	}
	return nil
}

// Commands find a broker whose advertised address works only on the host, and its ACLs apply to them.
func checkBitnamiService(t *testing.T, e engine) {
	o := options{
		volumes: map[string]string{"/bitnami/kafka/data": "data", "/other": "other"},
		env: strings.Fields(`KAFKA_CFG_LOG_DIRS=/bitnami/kafka/data KAFKA_CFG_LISTENERS=PLAINTEXT://:29092
			KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://localhost:39092 CREATE_TOPICS=orders:1:1 JMX_PORT=9999
			KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer`),
	}
	c := startHealthy(t, e, o)
	contains(t, c.logs(), "data in /bitnami/kafka/data/balsa,", "/other is mounted", "JMX_PORT")
	_, err := c.exec("balsa", "topic", "create", "denied")
	contains(t, fmt.Sprint(err), "AUTHORIZATION_FAILED")
	c.remove()
	o.env = o.env[:3] // only the directory and the listeners
	c = startHealthy(t, e, o)
	contains(t, balsa(t, c, "topic list"), "orders")
	balsa(t, c, "bench produce --topic orders --records 1")
	balsa(t, c, "queue declare jobs")
}

func checkTmpfs(t *testing.T, e engine) {
	c := startHealthy(t, e, options{tmpfs: "/var/lib/balsa"})
	balsa(t, c, "topic create orders")
	if strings.Contains(c.logs(), "is mounted") {
		t.Error("the broker warns about the engine's own mounts")
	}
}

// A bind mount may admit the broker only through its user or its own group.
func TestUserKeepsItsIDs(t *testing.T) {
	c := newChroots(t, buildContext(t), viaProxy).create(t, options{})
	if c.credential.Uid != 65532 || c.credential.Gid != 65532 {
		t.Errorf("the image runs as %+v", c.credential)
	}
}

// BenchmarkHealthCheck reports the CPU time of the process that checks an idle container.
func BenchmarkHealthCheck(b *testing.B) {
	c := startHealthy(b, newChroots(b, buildContext(b), viaProxy), options{}).(*chroot)
	seconds := 0.0
	for b.Loop() {
		cmd := c.command(c.healthCheck)
		value(c.output(cmd))(b)
		seconds += (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds()
	}
	b.ReportMetric(1000*seconds/float64(b.N), "CPU-ms/op")
}
