// Package kubernetes tests the Helm chart and the manifests that are generated from it: against the types of the API,
// on an API server, and with real brokers. It is a separate module, so that the product depends on none of that.
package kubernetes

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"sigs.k8s.io/yaml"

	"github.com/balsa-broker/balsa/internal/testkit"
)

type manifests struct {
	set      *appsv1.StatefulSet
	services map[string]*corev1.Service
	budget   *policyv1.PodDisruptionBudget
	network  *networkingv1.NetworkPolicy
}

func (m manifests) broker() *corev1.Container { return &m.set.Spec.Template.Spec.Containers[0] }

// read decodes the manifests of this folder.
func read(t *testing.T) manifests {
	t.Helper()
	names, err := filepath.Glob("*.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var listed struct {
		APIVersion, Kind string
		Resources        []string
	}
	text, err := os.ReadFile("kustomization.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.UnmarshalStrict(text, &listed); err != nil {
		t.Fatal(err)
	}
	var all [][]byte
	for _, name := range names {
		if name == "kustomization.yaml" {
			continue
		}
		if !slices.Contains(listed.Resources, name) {
			t.Errorf("kustomization.yaml does not list %s", name)
		}
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, text)
	}
	return decode(t, bytes.Join(all, []byte("\n---\n")))
}

// decode reads the documents of a text strictly: an unknown, misspelt or doubled field is an error.
func decode(t *testing.T, text []byte) manifests {
	t.Helper()
	m := manifests{services: map[string]*corev1.Service{}}
	for documents := utilyaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(text))); ; {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		var head struct{ APIVersion, Kind string }
		if err := yaml.Unmarshal(document, &head); err != nil {
			t.Fatalf("%v\n%s", err, document)
		}
		var into any
		switch head.APIVersion + " " + head.Kind {
		case "apps/v1 StatefulSet":
			m.set = &appsv1.StatefulSet{}
			into = m.set
		case "v1 Service":
			into = &corev1.Service{}
		case "policy/v1 PodDisruptionBudget":
			m.budget = &policyv1.PodDisruptionBudget{}
			into = m.budget
		case "networking.k8s.io/v1 NetworkPolicy":
			m.network = &networkingv1.NetworkPolicy{}
			into = m.network
		default:
			t.Fatalf("no check for %v", head)
		}
		if err := yaml.UnmarshalStrict(document, into); err != nil {
			t.Fatalf("%v: %v", head, err)
		}
		if s, ok := into.(*corev1.Service); ok {
			m.services[s.Name] = s
		}
	}
	if m.set == nil || m.budget == nil || m.network == nil || len(m.services) < 2 || len(m.set.Spec.Template.Spec.Containers) != 1 {
		t.Fatal("something is missing")
	}
	return m
}

func TestManifests(t *testing.T) { read(t).check(t) }

// check tests that what one manifest says of another is so.
func (m manifests) check(t *testing.T) {
	t.Helper()
	set, pod := m.set.Spec, m.set.Spec.Template
	broker := pod.Spec.Containers[0]
	selects := func(what string, selector map[string]string) {
		if len(selector) == 0 || !labels.SelectorFromSet(selector).Matches(labels.Set(pod.Labels)) {
			t.Errorf("%s selects %v, the pods are %v", what, selector, pod.Labels)
		}
	}
	selects("the set", set.Selector.MatchLabels)
	selects("the budget", m.budget.Spec.Selector.MatchLabels)
	selects("the network policy", m.network.Spec.PodSelector.MatchLabels)
	for _, term := range pod.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
		selects("the anti-affinity", term.LabelSelector.MatchLabels)
	}
	for _, c := range pod.Spec.TopologySpreadConstraints {
		selects("the spread over "+c.TopologyKey, c.LabelSelector.MatchLabels)
	}
	ports := map[intstr.IntOrString]corev1.ContainerPort{}
	for _, p := range broker.Ports {
		ports[intstr.FromString(p.Name)] = p
	}
	for name, service := range m.services {
		selector := maps.Clone(service.Spec.Selector)
		if pod := selector[appsv1.StatefulSetPodNameLabel]; pod == name {
			delete(selector, appsv1.StatefulSetPodNameLabel)
		}
		selects("service "+name, selector)
		for _, p := range service.Spec.Ports {
			if c, ok := ports[p.TargetPort]; !ok || c.Protocol != p.Protocol || c.ContainerPort != p.Port {
				t.Errorf("service %s: port %s leads to %+v", name, p.Name, c)
			}
		}
	}
	// Each port is open, and those between brokers only to brokers.
	open := map[string]bool{}
	for _, rule := range m.network.Spec.Ingress {
		for _, from := range rule.From {
			selects("who may come in", from.PodSelector.MatchLabels)
		}
		for _, p := range rule.Ports {
			c, ok := ports[*p.Port]
			if udp := p.Protocol != nil && *p.Protocol == corev1.ProtocolUDP; !ok || udp != (c.Protocol == corev1.ProtocolUDP) {
				t.Errorf("the network policy's port %s leads to %+v", p.Port, c)
			}
			open[c.Name] = len(rule.From) == 0
		}
	}
	for _, c := range broker.Ports {
		public := []string{"kafka", "amqp", "rocketmq", "rocketmq-grpc", "rocketmq-gw", "rocketmq-vip", "http"}
		if anyone, ok := open[c.Name]; !ok || anyone != slices.Contains(public, c.Name) {
			t.Errorf("port %s: open %v, to anyone %v", c.Name, ok, anyone)
		}
	}
	headless := m.services[set.ServiceName]
	if headless == nil || headless.Spec.ClusterIP != corev1.ClusterIPNone || !headless.Spec.PublishNotReadyAddresses {
		t.Errorf("%s must be headless and name pods that are not ready", set.ServiceName)
	}
	if got := m.budget.Spec.MaxUnavailable; got == nil || *got != intstr.FromInt32(1) {
		t.Errorf("the budget lets %v go", got)
	}
	probes := map[string]*corev1.Probe{"/readyz/in-sync": broker.ReadinessProbe, "/healthz": broker.LivenessProbe}
	for what, probe := range probes {
		if probe == nil || probe.HTTPGet == nil || probe.HTTPGet.Path != what || ports[probe.HTTPGet.Port].ContainerPort != 9644 {
			t.Errorf("%s: %+v", what, probe)
		}
	}
	env := environment(t, m, 1, "10.0.0.1")
	stopWait, err := time.ParseDuration(env["POD_STOP_WAIT"])
	testkit.Must(t, err)
	needed := broker.Lifecycle.PreStop.Sleep.Seconds + int64(stopWait.Seconds()) + 30 + 10 // the stop takes up to 30 s
	if grace := *pod.Spec.TerminationGracePeriodSeconds; grace < needed || stopWait == 0 {
		t.Errorf("%d s until the kill are too few for preStop, a wait of %v and a graceful stop", grace, stopWait)
	}
	volumes := map[string]bool{}
	for _, v := range set.VolumeClaimTemplates {
		volumes[v.Name] = true
	}
	mounted := slices.ContainsFunc(broker.VolumeMounts, func(v corev1.VolumeMount) bool {
		return volumes[v.Name] && strings.HasPrefix(env["BALSA_LOG_DIRS"], v.MountPath+"/")
	})
	if !mounted {
		t.Errorf("the data in %s is on no claimed volume", env["BALSA_LOG_DIRS"])
	}
	if s := broker.SecurityContext; !*s.ReadOnlyRootFilesystem || *s.AllowPrivilegeEscalation || !*pod.Spec.SecurityContext.RunAsNonRoot {
		t.Error("the broker has more rights than it needs")
	}
	// The founders are those that the set starts with.
	join := strings.Split(env["BALSA_JOIN"], ",")
	if strconv.Itoa(len(join)) != env["BALSA_BOOTSTRAP_EXPECT"] || len(join) != int(*set.Replicas) {
		t.Errorf("%d brokers, founders %s, join %q", *set.Replicas, env["BALSA_BOOTSTRAP_EXPECT"], join)
	}
	for i, address := range join {
		pod := fmt.Sprintf("%s-%d", m.set.Name, int(set.Ordinals.Start)+i)
		if s := m.services[pod]; address != pod+":9193" || s == nil || !s.Spec.PublishNotReadyAddresses {
			t.Errorf("joins %s, want a Service %s that also leads to a pod which is not ready", address, pod)
		}
	}
}

// environment is what the kubelet gives to the broker of a pod: fields of the pod, and $(NAME) of variables before.
func environment(t *testing.T, m manifests, index int, ip string) map[string]string {
	t.Helper()
	fields := map[string]string{
		"metadata.name": fmt.Sprintf("%s-%d", m.set.Name, index), "metadata.namespace": "default", "status.podIP": ip,
		"metadata.labels['apps.kubernetes.io/pod-index']": strconv.Itoa(index),
		"metadata.labels['topology.kubernetes.io/zone']":  zone(index),
		"status.hostIP": nodeIP,
	}
	env := map[string]string{}
	for _, v := range m.set.Spec.Template.Spec.Containers[0].Env {
		value := v.Value
		if v.ValueFrom != nil {
			var ok bool
			if value, ok = fields[v.ValueFrom.FieldRef.FieldPath]; !ok {
				t.Errorf("%s: no field %s", v.Name, v.ValueFrom.FieldRef.FieldPath)
			}
		}
		for name, known := range env {
			value = strings.ReplaceAll(value, "$("+name+")", known)
		}
		if strings.Contains(value, "$(") {
			t.Errorf("%s: %s refers to a variable that is not there before it", v.Name, value)
		}
		if _, twice := env[v.Name]; twice {
			t.Errorf("%s is set twice", v.Name)
		}
		env[v.Name] = strings.ReplaceAll(value, "$$", "$")
	}
	return env
}

// zone is that of the node of a pod. One node has none, as all have before Kubernetes 1.35.
func zone(index int) string {
	if index == 4 {
		return ""
	}
	return fmt.Sprintf("zone-%d", index)
}

// balsa is the binary under test: $BALSA_BIN, or one that is built.
func balsa(t *testing.T) string {
	t.Helper()
	if bin := os.Getenv("BALSA_BIN"); bin != "" {
		return bin
	}
	bin := filepath.Join(t.TempDir(), "balsa")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-C", filepath.Join("..", ".."), "-o", bin, ".")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return bin
}

// The broker takes the settings of each pod, and they say what they shall.
func TestSettings(t *testing.T) {
	m, bin := read(t), balsa(t)
	for index := 1; index <= 4; index++ {
		env := environment(t, m, index, fmt.Sprintf("10.0.0.%d", index))
		cmd := exec.CommandContext(t.Context(), bin, "config", "check")
		cmd.Env = pairs(env)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("pod %d: %v\n%s", index, err, out)
		}
		cmd = exec.CommandContext(t.Context(), bin, "config", "show")
		cmd.Env = pairs(env)
		out, err := cmd.CombinedOutput()
		for _, want := range []string{
			strconv.Itoa(index), "balsa-" + strconv.Itoa(index) + ".balsa-brokers.default.svc:9092", "/var/lib/balsa/data",
			fmt.Sprintf("10.0.0.%d:9193", index), zone(index), "0.0.0.0:9876",
		} {
			if err != nil || !strings.Contains(string(out), want) {
				t.Errorf("pod %d: no %s in its settings: %v\n%s", index, want, err, out)
			}
		}
	}
}

func pairs(env map[string]string) (out []string) {
	for name, value := range env {
		out = append(out, name+"="+value)
	}
	return out
}

// Containers with the environment, the user and the rights of the pods found a cluster; one that comes back under another
// address is known again, a fourth one gets its share and is emptied again. Needs a docker engine.
func TestContainers(t *testing.T) {
	docker := func(args ...string) (string, error) {
		cmd := exec.Command("docker", args...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("docker %s: %w\n%s", strings.Join(args, " "), err, out)
		}
		return strings.TrimSpace(string(out)), err
	}
	if _, err := docker("version"); err != nil {
		t.Skipf("no docker engine: %v", err)
	}
	m, bin := read(t), balsa(t)
	name := fmt.Sprintf("balsa-k8s-%d", os.Getpid())
	dir := t.TempDir()
	must := func(args ...string) string {
		t.Helper()
		out, err := docker(args...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	if out, err := exec.Command("../image/context.sh", bin, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	pod := m.set.Spec.Template.Spec
	user := fmt.Sprintf("%d:%d", *pod.SecurityContext.RunAsUser, *pod.SecurityContext.RunAsGroup)
	t.Cleanup(func() {
		for i := 1; i <= 4; i++ {
			c := fmt.Sprintf("%s-%d", name, i)
			if t.Failed() {
				out, _ := docker("logs", "--tail", "20", c)
				t.Logf("--- %s\n%s", c, out)
			}
			_, _ = docker("rm", "--force", "--volumes", c)
			_, _ = docker("volume", "rm", c)
		}
		_, _ = docker("network", "rm", name)
		_, _ = docker("image", "rm", "--force", name)
	})
	must("build", "--no-cache", "--quiet", "--tag", name, dir)
	subnet := fmt.Sprintf("172.%d.%d.0/24", 29, os.Getpid()%250)
	must("network", "create", "--subnet", subnet, name)
	address := func(i, life int) string {
		return strings.TrimSuffix(subnet, "0/24") + strconv.Itoa(10*life+i)
	}
	run := func(i, life int) {
		t.Helper()
		c := fmt.Sprintf("%s-%d", name, i)
		args := []string{
			"run", "--detach", "--name", c, "--network", name, "--ip", address(i, life), "--user", user, "--read-only",
			"--cap-drop", "ALL", "--security-opt", "no-new-privileges", "--volume", c + ":/var/lib/balsa",
			"--network-alias", fmt.Sprintf("%s-%d", m.set.Name, i),
			"--network-alias", fmt.Sprintf("%s-%d.%s", m.set.Name, i, m.set.Spec.ServiceName),
			"--network-alias", fmt.Sprintf("%s-%d.%s.default.svc", m.set.Name, i, m.set.Spec.ServiceName),
		}
		for _, kv := range pairs(environment(t, m, i, address(i, life))) {
			args = append(args, "--env", kv)
		}
		must(append(append(args, name), pod.Containers[0].Args...)...)
	}
	ready := func(n int) {
		t.Helper()
		for i := 1; i <= n; i++ {
			must("exec", fmt.Sprintf("%s-%d", name, i), "/balsa", "health", "--http", "127.0.0.1:9644", "--wait", "180s")
		}
	}
	in := func(i int, args ...string) string {
		t.Helper()
		return must(append([]string{"exec", fmt.Sprintf("%s-%d", name, i), "/balsa"}, args...)...)
	}
	for i := 1; i <= 3; i++ {
		run(i, 1)
	}
	ready(3)
	in(1, "topic", "create", "orders", "--partitions", "6", "--replication-factor", "3")
	in(1, "bench", "produce", "--topic", "orders", "--records", "1000")
	second := name + "-2"
	begin := time.Now()
	must("stop", "--time", "180", second)
	t.Logf("a graceful stop took %v", time.Since(begin).Round(100*time.Millisecond))
	must("rm", second)
	run(2, 2)
	ready(3)
	for begin := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		out, err := docker("exec", second, "/balsa", "cluster", "status", "--check")
		if err == nil {
			break
		}
		if time.Since(begin) > 2*time.Minute {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	// As docs/kubernetes.md grows and shrinks a StatefulSet.
	run(4, 1)
	ready(4)
	in(1, "cluster", "rebalance", "--yes", "--wait")
	in(1, "cluster", "decommission", "4", "--wait", "--timeout", "180s")
	must("rm", "--force", name+"-4")
	if n := strings.Count(in(3, "consume", "orders", "--format", "%o\\n"), "\n") + 1; n != 1000 {
		t.Errorf("%d records of 1000 are there", n)
	}
}
