package kubernetes

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/labels"
)

const manyValues = "--values=testdata/values.yaml"

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	missing := slices.DeleteFunc(parts, func(part string) bool { return strings.Contains(text, part) })
	if len(missing) > 0 {
		t.Errorf("%q missing from:\n%s", missing, text)
	}
}

func TestValuesAreRenderedRepeatably(t *testing.T) {
	const values = `
persistence: {size: 7Gi, storageClass: fast-disks, accessMode: ReadWriteOnce}
podMonitor: {enabled: true, basicAuthSecret: scraper, labels: {release: prometheus}}`
	text := template(t, values, anyImage, manyValues)
	contains(t, text, "registry.test:5000/balsa:v2", "Policy: Always", "pull-secret", "rack-7", "s3-keys",
		"mirror-keys", "/etc/balsa/mirrors", "3072MiB", "own-tls", "own-users", "balsa-4.example.com", "Policy: Local",
		"example.com/internal", "192.0.2.0/24", "on-service", "preferredDuring", "local-disk", "storage-pool",
		"dedicated-node", "cluster-critical", "s3-account", "on-everything", "on-pods", "pod-note", "7Gi", "fast-disks",
		"[ReadWriteOnce]", "scraper", "release: prometheus", "replacement: balsa }", "replacement: balsa-kafka }")
	if text != template(t, values, anyImage, manyValues, "--is-upgrade") {
		t.Error("an upgrade with the same values renders other manifests")
	}
}

func TestReleasesInOneNamespaceStayApart(t *testing.T) {
	first, second := render(t, ""), decode(t, []byte(helmAt(t, t.TempDir()).must(t, "",
		"template", "shop", chart, "--kube-version=1.31.0", anyImage, openValues)))
	first.check(t)
	second.check(t)
	for name, s := range first.services {
		selects := labels.SelectorFromSet(s.Spec.Selector).Matches(labels.Set(second.set.Spec.Template.Labels))
		if selects || second.services[name] != nil {
			t.Errorf("both releases use the Service %s", name)
		}
	}
}

func TestConfigReachesTheBrokerUnchanged(t *testing.T) {
	m := render(t, `
extraEnv:
  - {name: BALSA_LISTENERS, value: "PLAINTEXT://0.0.0.0:9092,MY_APPS://127.0.0.1:9093"}
  - {name: BALSA_LOG_SEGMENT_BYTES, value: 104857600}
  - {name: BALSA_HTTP_PPROF_ENABLE, value: true}
config:
  log.retention.ms: 1209600000
  log.cleaner.min.cleanable.ratio: 0.25
  auto.create.topics.enable: false
  log.cleanup.policy: [compact, delete]
  broker.rack: 'a$$b"{id}'
  balsa.log.format: text
  listener.name.my_apps.ssl.client.auth: requested`, "--set=config.num.partitions=7")
	broker := program{balsa(t), pairs(environment(t, m, 1, "10.0.0.1"))}
	out := broker.must(t, "", append([]string{"config", "show"}, m.broker().Args[1:]...)...)
	contains(t, strings.Join(strings.Fields(out), " "), "log.retention.ms 1209600000", "cleanable.ratio 0.25",
		"auto.create.topics.enable false", "compact,delete", `a$$b"{id}`, "log.format text", "num.partitions 7",
		"my_apps.ssl.client.auth requested", "log.segment.bytes 104857600", "pprof.enable true")
}

func TestMemoryLimitFollowsTheContainer(t *testing.T) {
	for resources, want := range map[string]string{
		"{limits: {memory: 1.5Gi}}":              "1152MiB",
		"{limits: {memory: 1073741824}}":         "768MiB",
		"{limits: null, requests: {memory: 4G}}": "2861MiB",
		"null":                                   "",
	} {
		if got := environment(t, render(t, "resources: "+resources), 1, "")["BALSA_MEMORY_LIMIT"]; got != want {
			t.Errorf("%s: got %q, want %q", resources, got, want)
		}
	}
}

func TestScalingNeedNotRestartBrokers(t *testing.T) {
	const values = "external: {enabled: true, allowAnonymous: true}"
	before, after := render(t, values), render(t, values, "--set=replicaCount=5,initialReplicaCount=3")
	if !reflect.DeepEqual(before.set.Spec.Template, after.set.Spec.Template) {
		t.Error("the pod template has changed")
	}
}

func TestMistakesInValuesAreNamed(t *testing.T) {
	const external = "external: {enabled: true, allowAnonymous: true, "
	for _, c := range [][2]string{
		{"image: {repository: ''}", "image.repository is required"},
		{"image: {repository: 'balsa:v1'}", "set image.tag"},
		{"{replicaCount: 1, initialReplicaCount: 3}", "lower it to 1"},
		{"resources: {limit: {memory: 1Gi}}", "'limit' not allowed"},
		{"extraEnv: [{name: A, vaule: b}]", "'vaule' not allowed"},
		{"replicas: 5", "'replicas' not allowed"},
		{"fullnameOverride: " + strings.Repeat("a", 51), "at most 50"},
		{"resources: {limits: {memory: 512m}}", "at least 128Mi"},
		{"config: {balsa.bootstrap.expect: 1}", "which the chart derives"},
		{"config: {log.retention.ms: 9223372036854775807}", "in quotes"},
		{"config: {num.partitions: 1, num: {partitions: 2}}", "num.partitions twice"},
		{"external: {enabled: true}", "needs security"},
		{"security: {sharedSecret: a, tlsSecret: b}", "cannot be combined"},
		{external + "type: LoadBalancer}", "external.host is required"},
		{external + "type: None, host: example.com}", "example.com:9092 is used twice"},
		{external + "ports: {amqp: 30672}}", "30672 is used twice"},
		{external + "}\nreplicaCount: 10", "gives broker 10 the invalid port"},
	} {
		_, err := helmAt(t, t.TempDir()).run(t, c[0], slices.Insert(slices.Clone(templateArgs), 1, plainValues)...)
		if err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s: got %v, want %q", c[0], err, c[1])
		}
	}
}

// `helm upgrade --reuse-values` keeps the values of the installed chart, which may lack the newer ones.
func TestMissingValuesHaveTheirDefaults(t *testing.T) {
	const missing = "{stopWaitSeconds: null, dnsCacheSeconds: null, stableAddresses: null}"
	if template(t, missing, anyImage) != template(t, "", anyImage) {
		t.Error("the defaults in the templates differ from those in values.yaml")
	}
}
