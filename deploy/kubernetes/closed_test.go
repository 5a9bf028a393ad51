package kubernetes

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	sharedFiles  = "/etc/balsa/shared"
	sharedValues = "security: {enabled: true, sharedSecret: own-secret}"
)

// GitOps tools cannot tell a new release from an open one, and would generate another secret each time.
func TestTemplateNeedsAChoiceOfSecurity(t *testing.T) {
	_, err := helmAt(t, t.TempDir()).run(t, "", "template", "balsa", chart, "--kube-version=1.31.0", anyImage)
	contains(t, fmt.Sprint(err), "Set security.sharedSecret")

	text := template(t, sharedValues, anyImage)
	contains(t, text, "secretName: \"own-secret\"")
	if text != template(t, sharedValues, anyImage) || strings.Contains(text, "kind: Secret") {
		t.Errorf("with security.sharedSecret, the chart must generate nothing:\n%s", text)
	}
	decode(t, []byte(text)).check(t)
}

func TestProbesFollowTheHTTPPort(t *testing.T) {
	for values, want := range map[string]corev1.URIScheme{
		"config: {balsa.http.security: login}":                      corev1.URISchemeHTTPS,
		"extraEnv: [{name: BALSA_HTTP_SECURITY, value: tls}]":       corev1.URISchemeHTTPS,
		sharedValues + "\nconfig: {balsa.http.security: plaintext}": "",
	} {
		broker := render(t, values).broker()
		for _, probe := range []*corev1.Probe{broker.LivenessProbe, broker.ReadinessProbe} {
			if got := probe.HTTPGet.Scheme; got != want {
				t.Errorf("%s: %s has the scheme %q, want %q", values, probe.HTTPGet.Path, got, want)
			}
		}
	}
}

// The brokers form a closed cluster from the Secret alone, and the commands of NOTES.txt give access to it.
func TestPodsWithASharedSecretAreClosed(t *testing.T) {
	withPods(t, func(p pods) {
		m := render(t, sharedValues+`
external: {enabled: true, type: None, host: "10.244.0.{id}", protocols: [kafka], ports: {kafka: 9094}}`)
		testkit.Must(t, os.Mkdir(p.dir+"/shared", 0o700))
		testkit.Must(t, os.WriteFile(p.dir+"/shared/secret", []byte(rand.Text()+rand.Text()), 0o440))
		for id := 1; id <= 3; id++ {
			p.start(m, id)
		}
		p.awaitReady(m)

		command, data := program{balsa(t), []string{"BALSA_BROKERS=" + podIP(2) + ":9094"}}, p.volume(1)+"/data"
		var password string
		testkit.UntilOK(t, "the broker has written the administrator's files", func() (err error) {
			password, err = command.run(t, "", "user", "first-password", "--data-dir", data)
			return err
		})
		ca := "--ca-file=" + filepath.Join(data, "admin", "ca.crt")
		command.must(t, password, "topic", "create", "orders", "--user=admin", "--password-file=/dev/stdin", ca)
		if out, err := command.run(t, "", "topic", "list", ca); err == nil {
			t.Errorf("a client without a login lists the topics: %s", out)
		}
		if err := get(t, "https://"+podIP(1)+":9644/metrics", ""); !strings.Contains(fmt.Sprint(err), "401") {
			t.Errorf("the metrics without a login: got %v, want status 401", err)
		}
	})
}

// testGeneratedSecret needs an API server. The namespace is given as a flag.
func testGeneratedSecret(t *testing.T, helm, kubectl program, namespace string) {
	install := []string{"upgrade", "--install", "balsa", chart, namespace, anyImage}
	secret := func() string {
		return kubectl.must(t, "", "get", "secret", "balsa-shared", namespace, "--output=jsonpath={.data.secret}")
	}
	contains(t, helm.must(t, "", install...), ":5671", "user first-password")
	first := secret()

	helm.must(t, "", append(install, "--set=security.enabled=true")...)
	_, err := helm.run(t, "", append(install, "--set=security.enabled=false")...)
	contains(t, fmt.Sprint(err), "this release is secured")
	_, err = helm.run(t, "", append(install, "--set=security.tlsSecret=own")...)
	contains(t, fmt.Sprint(err), "would split")
	helm.must(t, "", "uninstall", "balsa", namespace)
	contains(t, helm.must(t, "", append(install, "--set=security.enabled=true")...), "user first-password")
	if last := secret(); last != first || len(first) < 32 {
		t.Errorf("the secret was %q, and is %q after an upgrade and a reinstallation", first, last)
	}

	// Without its Secret, nothing says how the data on an old volume is secured.
	helm.must(t, "", "uninstall", "balsa", namespace)
	kubectl.must(t, "", "delete", "secret", "balsa-shared", namespace)
	kubectl.must(t, `{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-balsa-1"},
		"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}`,
		"create", "--filename=-", namespace)
	_, err = helm.run(t, "", install...)
	contains(t, fmt.Sprint(err), "has brokers or volumes already")
}
