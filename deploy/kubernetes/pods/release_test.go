package pods

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	chart = "../../helm/balsa"
	// patience limits each step. A rolling update takes about two minutes.
	patience = 6 * time.Minute
	// dnsCache is the lifetime of the node's DNS answers. The Go client has no cache of its own.
	dnsCache = 30 * time.Second
	// values let all releases share one small node.
	values = `
image: {repository: balsa, tag: current}
podAntiAffinity: none
resources: {requests: {cpu: 10m, memory: 128Mi}, limits: {memory: 1Gi}}
config: {balsa.create.topics: ["orders:6"]}`
)

var shortDNSCache = fmt.Sprint("--set=dnsCacheSeconds=", dnsCache.Seconds())

// run returns the output of a program.
func run(ctx context.Context, input, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	var stderr strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), err
}

// A release is the cluster of one scenario, in a namespace of its own.
type release struct {
	*testing.T
	namespace string
	secrets   string // a directory with ca.crt and admin.password; empty without security
	// defaults leaves the security to the chart, which closes a new release and keeps that of an existing one.
	defaults bool
}

func newRelease(t *testing.T) *release {
	t.Parallel()
	r := &release{T: t, namespace: path.Base(t.Name())}
	r.kubectl("create", "namespace", r.namespace)
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		for _, command := range []string{
			"get pods --output=wide", "logs --selector=app.kubernetes.io/name=balsa --prefix --tail=30",
		} {
			out, err := run(context.Background(), "", "kubectl", append(strings.Fields(command), r.scope())...)
			t.Log(out, err)
		}
	})
	return r
}

func (r *release) scope() string { return "--namespace=" + r.namespace }

func (r *release) try(input, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(r.Context(), patience)
	defer cancel()
	return run(ctx, input, program, append([]string{r.scope()}, args...)...)
}

func (r *release) must(input, program string, args ...string) string {
	r.Helper()
	out, err := r.try(input, program, args...)
	testkit.Must(r, err)
	return out
}

func (r *release) kubectl(args ...string) string {
	r.Helper()
	return r.must("", "kubectl", args...)
}

// balsa runs a command in the pod balsa-2, which no scenario breaks first.
func (r *release) balsa(command string) string {
	r.Helper()
	return r.kubectl(append([]string{"exec", "balsa-2", "--", "/balsa"}, strings.Fields(command)...)...)
}

// helm installs or upgrades the release, and does not wait for its pods.
func (r *release) helm(chart string, flags ...string) {
	r.Helper()
	args := []string{"upgrade", "--install", "balsa", chart, "--values=-"}
	if !r.defaults {
		args = append(args, fmt.Sprint("--set=security.enabled=", r.secrets != ""))
	}
	r.must(values, "helm", append(args, flags...)...)
}

// start installs the current chart, and starts a load as soon as the rollout has finished.
func (r *release) start(flags ...string) *load {
	r.helm(chart, append(flags, shortDNSCache)...)
	r.awaitRollout()
	return startLoad(r)
}

// secure creates the Secrets as docs/security.md does. The certificate also covers the hosts in also.
func (r *release) secure(also ...string) {
	r.secrets = filepath.Join(r.TempDir(), "secure")
	domain := r.namespace + ".svc"
	also = append(also, "balsa", "balsa."+domain)
	_, err := run(r.Context(), "", os.Getenv("BALSA_BIN"), "cert", "create", r.secrets,
		"--hosts", "*.balsa-brokers."+domain, "--also", strings.Join(also, ","), "--brokers", "balsa."+domain+":9092")
	testkit.Must(r, err)
	pair := r.secrets + "/_.balsa-brokers." + domain + ".pem"
	r.kubectl("create", "secret", "generic", "balsa-tls", "--from-file=tls.crt="+pair, "--from-file=tls.key="+pair,
		"--from-file="+r.secrets+"/ca.crt")
	r.kubectl("create", "secret", "generic", "balsa-secure", "--from-file="+r.secrets+"/gossip.keys",
		"--from-file="+r.secrets+"/users")
}

// fetchAdminFiles runs the commands of the chart's notes.
func (r *release) fetchAdminFiles() {
	r.secrets = r.TempDir()
	for name, command := range map[string]string{
		"ca.crt":         "cert ca --client-config /var/lib/balsa/data/admin/client.properties",
		"admin.password": "user first-password --data-dir /var/lib/balsa/data",
	} {
		testkit.Must(r, os.WriteFile(filepath.Join(r.secrets, name), []byte(r.balsa(command)), 0o600))
	}
}

func (r *release) awaitRollout() {
	r.Helper()
	r.kubectl("rollout", "status", "statefulset", "balsa")
	// With a partition in its strategy, that command does not wait for a pod that is still terminating.
	r.until("all pods are ready", func(pods map[string]corev1.Pod) bool {
		return isReady(pods["balsa-1"]) && isReady(pods["balsa-2"]) && isReady(pods["balsa-3"])
	})
}

// pods returns the pods by name.
func (r *release) pods() map[string]corev1.Pod {
	r.Helper()
	var list corev1.PodList
	testkit.Must(r, json.Unmarshal([]byte(r.kubectl("get", "pods", "--output=json")), &list))
	pods := map[string]corev1.Pod{}
	for _, p := range list.Items {
		pods[p.Name] = p
	}
	return pods
}

// poll checks a condition seldom, because each check starts a large program.
func (r *release) poll(what string, condition func() bool) {
	r.Helper()
	ctx, cancel := context.WithTimeout(r.Context(), patience)
	defer cancel()
	for !condition() {
		if retry.Sleep(ctx, 2*time.Second) != nil {
			r.Fatalf("gave up waiting until %s", what)
		}
	}
}

func (r *release) until(what string, condition func(map[string]corev1.Pod) bool) {
	r.Helper()
	r.poll(what, func() bool { return condition(r.pods()) })
}

// untilReplaced waits until each named pod has a ready successor.
func (r *release) untilReplaced(old map[string]corev1.Pod, names ...string) {
	r.Helper()
	r.until(fmt.Sprint(names, " are replaced"), func(pods map[string]corev1.Pod) bool {
		return !slices.ContainsFunc(names, func(name string) bool {
			return pods[name].UID == old[name].UID || !isReady(pods[name])
		})
	})
}

// untilHeld waits until the broker of a deleted pod logs that it keeps running for the given reason.
func (r *release) untilHeld(pod corev1.Pod, reason string) {
	r.Helper()
	r.poll(pod.Name+" waits to stop: "+reason, func() bool {
		r.requireRunning(pod)
		log, _ := r.try("", "kubectl", "logs", pod.Name) // the next check reports a missing pod
		return slices.ContainsFunc(strings.Split(log, "\n"), func(line string) bool {
			return strings.Contains(line, "Waiting until this broker can stop") && strings.Contains(line, reason)
		})
	})
}

func (r *release) requireRunning(pods ...corev1.Pod) {
	r.Helper()
	now := r.pods()
	for _, old := range pods {
		if p := now[old.Name]; p.UID != old.UID || p.Status.ContainerStatuses[0].State.Running == nil {
			r.Fatalf("%s has stopped, although the cluster needs it", old.Name)
		}
	}
}

// evict does what a node drain does with a pod. It returns false if the disruption budget forbids that.
func (r *release) evict(pod string) bool {
	r.Helper()
	eviction := fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, pod)
	url := "/api/v1/namespaces/" + r.namespace + "/pods/" + pod + "/eviction"
	_, err := r.try(eviction, "kubectl", "create", "--raw="+url, "--filename=-")
	if err != nil && !strings.Contains(err.Error(), "disruption budget") {
		r.Fatalf("evicting %s: %v", pod, err)
	}
	return err == nil
}

func isReady(p corev1.Pod) bool {
	return p.DeletionTimestamp == nil && slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}
