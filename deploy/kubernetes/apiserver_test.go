package kubernetes

import (
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/conda"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
)

// background runs a process until kill is called or the test ends. A failed test prints the end of its output.
func background(t *testing.T, cmd *exec.Cmd) (kill func()) {
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	testkit.Must(t, cmd.Start())
	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	t.Cleanup(func() {
		kill()
		if t.Failed() {
			t.Logf("%s\n%s", cmd, log.String()[max(0, log.Len()-2000):])
		}
	})
	return kill
}

// startAPIServer starts etcd and kube-apiserver on loopback, and returns clients for them. No controllers or pods run.
func startAPIServer(t *testing.T) (helm, kubectl program) {
	bin, home := conda.Bin(t, serverPackages...), t.TempDir()
	helm = helmAt(t, home)
	etcd, address, token := "http://"+loopback.Fixed(t), loopback.Fixed(t), rand.Text()
	host, port, _ := net.SplitHostPort(address)
	program{path: balsa(t)}.must(t, "", "cert", "create", home, "--hosts", host)
	key, ca := filepath.Join(home, host+".pem"), filepath.Join(home, "ca.crt")
	testkit.Must(t, os.WriteFile(home+"/tokens", []byte(token+",admin,1,system:masters\n"), 0o600))
	testkit.Must(t, os.WriteFile(home+"/kubeconfig", fmt.Appendf(nil, `
clusters: [{name: test, cluster: {server: "https://%s", certificate-authority: %q}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test`, address, ca, token), 0o600))
	helm.env = append(helm.env, "KUBECONFIG="+home+"/kubeconfig")

	background(t, exec.Command(bin+"/etcd", "--data-dir="+home+"/etcd", "--listen-client-urls="+etcd,
		"--advertise-client-urls="+etcd, "--listen-peer-urls=http://"+loopback.Fixed(t)))
	server := exec.Command(bin+"/kube-apiserver", "--etcd-servers="+etcd, "--watch-cache=false",
		"--bind-address="+host, "--advertise-address="+host, "--secure-port="+port, "--endpoint-reconciler-type=none",
		"--tls-cert-file="+key, "--tls-private-key-file="+key, "--token-auth-file="+home+"/tokens",
		"--service-account-key-file="+key, "--service-account-signing-key-file="+key, "--service-account-issuer=test",
		"--service-cluster-ip-range=10.96.0.0/24", "--disable-admission-plugins=ServiceAccount")
	server.Env = []string{"GOGC=300"}
	background(t, server)
	testkit.UntilOK(t, "the API server is ready", func() error { return get(t, "https://"+address+"/readyz", token) })
	return helm, program{bin + "/kubectl", helm.env}
}

func TestOnAPIServer(t *testing.T) {
	t.Parallel()
	helm, kubectl := startAPIServer(t)
	// restricted creates a namespace with the strictest Pod Security profile, and returns the flag that selects it.
	restricted := func(t *testing.T, name string) string {
		kubectl.must(t, `
apiVersion: v1
kind: Namespace
metadata:
  labels: {pod-security.kubernetes.io/enforce: restricted, pod-security.kubernetes.io/warn: restricted}
  name: `+name, "create", "--filename=-")
		return "--namespace=" + name
	}

	t.Run("chart", func(t *testing.T) {
		namespace := restricted(t, "chart")
		upgrade := func(flags ...string) []string {
			return append([]string{"upgrade", "--install", "shop", chart, namespace, anyImage}, flags...)
		}
		notes := helm.must(t, "", upgrade("--set=replicaCount=1,external.enabled=true,security.enabled=true")...)
		contains(t, notes, "shop-balsa.chart.svc:5671", "NODE_ADDRESS:30091")
		helm.must(t, "", upgrade(manyValues)...)

		contains(t, helm.must(t, "", upgrade("--dry-run=server")...), "value: /etc/balsa/secure")
		_, err := helm.run(t, "", upgrade("--dry-run=server", openValues)...)
		contains(t, fmt.Sprint(err), "this release is secured")
		helm.must(t, "", upgrade("--dry-run=server", openValues, "--set=security.allowDisable=true")...)

		resize := upgrade(manyValues, "--set=persistence.size=200Gi")
		_, err = helm.run(t, "", resize...)
		contains(t, fmt.Sprint(err), "updates to statefulset spec")
		// The manual adds --cascade=orphan, which needs the garbage collector.
		kubectl.must(t, "", "delete", "statefulset", "shop-balsa", namespace)
		helm.must(t, "", resize...)
		contains(t, kubectl.must(t, "", "get", "statefulsets,services", namespace, "--output=yaml"),
			"storage: 200Gi", "replicas: 4", "balsa:v2", "shop-balsa-4-external")

		// This shows that a violation of the profile would have failed the steps above.
		_, err = helm.run(t, "", append(resize, "--set=securityContext.allowPrivilegeEscalation=true")...)
		contains(t, fmt.Sprint(err), "would violate PodSecurity")
		kubectl.must(t, "", "create", "--filename=recover/pod.yaml", namespace)
	})

	t.Run("generated secret", func(t *testing.T) { testGeneratedSecret(t, helm, kubectl, restricted(t, "generated")) })

	for name, secure := range map[string]bool{"kubernetes": false, "kubernetes-secure": true} {
		t.Run("released "+name, func(t *testing.T) {
			namespace := restricted(t, name)
			kubectl.must(t, "", "apply", namespace, "--filename=testdata/released/"+name+".yaml")
			kubectl.must(t, "", "apply", namespace, "--kustomize=../"+name)
			helm.must(t, "", "install", "balsa", chart, namespace, anyImage, "--take-ownership", "--force-conflicts",
				"--set=instanceLabel=false")

			// No value names the security, so the brokers keep theirs, also in an upgrade.
			helm.must(t, "", "upgrade", "balsa", chart, namespace, anyImage, "--set=instanceLabel=false")
			set := kubectl.must(t, "", "get", "statefulset", "balsa", namespace, "--output=yaml")
			if strings.Contains(set, "SASL_SSL") != secure || strings.Contains(set, sharedFiles) {
				t.Errorf("the security of the brokers has changed:\n%s", set)
			}
		})
	}
}
