package kubernetes

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/conda"
)

// pods stands in for the kubelet and the cluster's DNS. Each broker runs in its own network namespace, with the
// arguments and the environment of its pod. Only the brokers can resolve the names of pods.
type pods struct {
	t   *testing.T
	dir string // contains the volumes, and the files of the Secrets in secure/ and shared/
}

const (
	maxPods = 4
	nodeIP  = "10.244.0.254"
)

func podIP(id int) string { return fmt.Sprint("10.244.0.", id) }

// withPods runs a test in a child process, whose network has no connection to the machine's.
func withPods(t *testing.T, test func(pods)) {
	if !harness.Isolated() {
		t.Parallel()
		conda.Bin(t, helmPackage)
		cmd, err := harness.Isolate(t.Context(), "-test.v", "-test.run=^"+t.Name()+"$")
		if errors.Is(err, harness.ErrNoIsolation) {
			t.Skip(err)
		}
		testkit.Must(t, err)
		cmd.Env, cmd.Stdout, cmd.Stderr = append(cmd.Env, "BALSA_BIN="+balsa(t)), nil, nil
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	program{"sh", os.Environ()}.must(t, fmt.Sprintf(`
		ip link add node up type bridge
		ip address add %s/24 dev node
		for id in $(seq %d); do
			ip netns add pod$id
			ip link add pod$id up master node type veth peer name eth0 netns pod$id
			ip -n pod$id address add 10.244.0.$id/24 dev eth0
			ip -n pod$id link set eth0 up
			ip -n pod$id link set lo up
		done`, nodeIP, maxPods), "-e")
	test(pods{t, t.TempDir()})
}

func (p pods) volume(id int) string { return fmt.Sprint(p.dir, "/data-", id) }

func (p pods) start(m manifests, id int) (kill func()) {
	var hosts []byte
	for i := 1; i <= int(*m.set.Spec.Replicas); i++ {
		pod := fmt.Sprint(m.set.Name, "-", i)
		hosts = fmt.Appendln(hosts, podIP(i), pod+"."+m.set.Spec.ServiceName+".default.svc", m.set.Spec.ServiceName)
		if m.services[pod] != nil {
			hosts = fmt.Appendln(hosts, podIP(i), pod)
		}
	}
	file := p.t.TempDir() + "/hosts"
	testkit.Must(p.t, os.WriteFile(file, hosts, 0o644))
	// `ip netns exec` gives the process its own mounts.
	const script = `mount --bind "$0" /etc/hosts && exec "$@"`
	args := []string{"netns", "exec", fmt.Sprint("pod", id), "sh", "-c", script, file, balsa(p.t)}
	cmd := exec.Command("ip", append(args, m.broker().Args...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	mounts := strings.NewReplacer("/var/lib/balsa", p.volume(id), secretFiles, p.dir+"/secure",
		sharedFiles, p.dir+"/shared")
	for _, variable := range pairs(environment(p.t, m, id, podIP(id))) {
		cmd.Env = append(cmd.Env, mounts.Replace(variable))
	}
	return background(p.t, cmd)
}

// probe runs the readiness probe of a pod.
func (p pods) probe(m manifests, id int) error {
	probe, scheme := m.broker().ReadinessProbe.HTTPGet, "http"
	if probe.Scheme != "" {
		scheme = string(probe.Scheme)
	}
	return get(p.t, scheme+"://"+podIP(id)+":9644"+probe.Path, "")
}

func (p pods) awaitReady(m manifests) {
	p.t.Helper()
	for id := 1; id <= int(*m.set.Spec.Replicas); id++ {
		testkit.UntilOK(p.t, fmt.Sprintf("pod %d is ready", id), func() error { return p.probe(m, id) })
	}
}

// prober does not verify certificates, like the kubelet.
var prober = http.Client{
	Timeout: testkit.Timeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
}

// get returns an error unless the response has status 200. The bearer token is optional.
func get(t *testing.T, url, token string) error {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	testkit.Must(t, err)
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := prober.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return err
}
