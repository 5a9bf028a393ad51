package kubernetes

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
)

const secretFiles = "/etc/balsa/secure"

// secured is what `kubectl apply -k deploy/kubernetes-secure` applies.
func secured(t *testing.T) manifests {
	t.Helper()
	all, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(), filepath.Join("..", "kubernetes-secure"))
	if err != nil {
		t.Fatal(err)
	}
	text, err := all.AsYaml()
	if err != nil {
		t.Fatal(err)
	}
	return decode(t, text)
}

func TestSecuredManifests(t *testing.T) {
	m := secured(t)
	m.check(t)
	pod := m.set.Spec.Template.Spec
	broker := pod.Containers[0]
	for _, probe := range []*corev1.Probe{broker.ReadinessProbe, broker.LivenessProbe} {
		if probe.HTTPGet.Scheme != corev1.URISchemeHTTPS {
			t.Errorf("%s is asked for in plain text", probe.HTTPGet.Path)
		}
	}
	volume := ""
	for _, v := range broker.VolumeMounts {
		if v.MountPath == secretFiles && v.ReadOnly {
			volume = v.Name
		}
	}
	var secrets []string
	for _, v := range pod.Volumes {
		if v.Name != volume {
			continue
		}
		for _, s := range v.Projected.Sources {
			secrets = append(secrets, s.Secret.Name)
		}
	}
	if got := strings.Join(secrets, " "); got != "balsa-tls balsa-secure" {
		t.Errorf("%s has the secrets %q", secretFiles, got)
	}
}

// The broker takes the settings of each pod, with the files that docs/security.md puts into the secrets. No port is left in plain text.
func TestSecuredSettings(t *testing.T) {
	m, bin, dir := secured(t), balsa(t), filepath.Join(t.TempDir(), "secure")
	out, err := exec.CommandContext(t.Context(), bin, "cert", "create", dir, "--hosts", "*.balsa-brokers.default.svc", "--also", "balsa,balsa.default.svc",
		"--brokers", "balsa.default.svc:9092").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	pair, err := os.ReadFile(filepath.Join(dir, "_.balsa-brokers.default.svc.pem"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"tls.crt", "tls.key"} {
		if err := os.WriteFile(filepath.Join(dir, name), pair, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for index := 1; index <= 3; index++ {
		env := pairs(environment(t, m, index, "10.0.0.1"))
		for i := range env {
			env[i] = strings.ReplaceAll(env[i], secretFiles, dir)
		}
		for command, says := range map[string][]string{
			"config check": nil,
			"config show": {
				"SASL_SSL://0.0.0.0:9092", "SASL_SSL://0.0.0.0:5671", "SASL_SSL://0.0.0.0:9876", "login", "require", "StandardAuthorizer", "User:admin", filepath.Join(dir, "gossip.keys"),
				filepath.Join(dir, "tls.key"),
			},
		} {
			cmd := exec.CommandContext(t.Context(), bin, strings.Fields(command)...)
			cmd.Env = env
			out, err := cmd.CombinedOutput()
			if err != nil || strings.Contains(string(out), "PLAINTEXT://") {
				t.Errorf("pod %d: balsa %s: %v\n%s", index, command, err, out)
			}
			for _, want := range says {
				if !strings.Contains(string(out), want) {
					t.Errorf("pod %d: no %s in its settings:\n%s", index, want, out)
				}
			}
		}
	}
}
