package kubernetes

import (
	"flag"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/conda"
)

var update = flag.Bool("update", false, "generate the plain manifests from the chart")

func TestManifestsAreCurrent(t *testing.T) {
	if *update {
		_, err := conda.Install(t.Context(), helmPackage) // A skip would look like success.
		testkit.Must(t, err)
	}
	// kubectl or an overlay chooses the namespace.
	anywhere := strings.NewReplacer("  namespace: \"default\"\n", "")
	plain := anywhere.Replace(template(t, "", plainValues))
	secure := decode(t, []byte(anywhere.Replace(template(t, "", plainValues, "--set=security.enabled=true"))))
	files := map[string][]string{
		"../kubernetes-secure/statefulset.yaml": {securePatch(t, decode(t, []byte(plain)), secure)},
	}
	for _, document := range strings.Split(plain, "---\n# Source: balsa/templates/")[1:] {
		name, text, _ := strings.Cut(document, "\n")
		files[name] = append(files[name], strings.TrimSpace(text)+"\n")
	}
	for name, documents := range files {
		want := "# Generated from deploy/helm/balsa by `make manifests`.\n" + strings.Join(documents, "---\n")
		if *update {
			testkit.Must(t, os.WriteFile(name, []byte(want), 0o644))
		}
		if got, err := os.ReadFile(name); err != nil || string(got) != want {
			t.Errorf("%s is out of date: run `make manifests` (%v)", name, err)
		}
	}

	patched := secured(t)
	for _, m := range []manifests{patched, secure} { // kustomize moves the variables of a patch to the front.
		slices.SortFunc(m.broker().Env, func(a, b corev1.EnvVar) int { return strings.Compare(a.Name, b.Name) })
	}
	if !reflect.DeepEqual(patched, secure) {
		t.Error("deploy/kubernetes-secure differs from the chart: adapt securePatch or its kustomization.yaml")
	}
}

// securePatch returns what security changes in the pods, except for ports. deploy/kubernetes-secure is an overlay, so
// that a user's changes to deploy/kubernetes apply to it.
func securePatch(t *testing.T, plain, secure manifests) string {
	type object = map[string]any
	from, to := plain.broker(), secure.broker()
	container := object{
		"name": to.Name,
		// POD_NAME and POD_NAMESPACE must stay in front of the variables that refer to them.
		"env":            slices.Concat(to.Env[:2], added(from.Env, to.Env)),
		"livenessProbe":  object{"httpGet": object{"scheme": to.LivenessProbe.HTTPGet.Scheme}},
		"readinessProbe": object{"httpGet": object{"scheme": to.ReadinessProbe.HTTPGet.Scheme}},
		"volumeMounts":   added(from.VolumeMounts, to.VolumeMounts),
	}
	pod := object{"containers": []object{container}, "volumes": secure.set.Spec.Template.Spec.Volumes}
	return toYAML(t, object{
		"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": object{"name": secure.set.Name},
		"spec": object{"template": object{"spec": pod}},
	})
}

func added[T any](from, to []T) []T {
	return slices.DeleteFunc(slices.Clone(to), func(a T) bool {
		return slices.ContainsFunc(from, func(b T) bool { return reflect.DeepEqual(a, b) })
	})
}

func toYAML(t *testing.T, v any) string {
	text, err := yaml.Marshal(v)
	testkit.Must(t, err)
	return string(text)
}

// Users' overlays address objects and images by name, and the entries of lists by index.
func TestOverlaysFindWhatWasReleased(t *testing.T) {
	addressable := func(m manifests) map[string][]string {
		lists := map[string][]string{
			"names": {m.set.Namespace, m.set.Name, m.budget.Name, m.network.Name, m.broker().Name, m.broker().Image},
			"args":  m.broker().Args,
		}
		for _, v := range m.broker().Env {
			lists["env"] = append(lists["env"], v.Name)
		}
		for _, p := range m.broker().Ports {
			lists["ports"] = append(lists["ports"], p.Name)
		}
		for name, s := range m.services {
			for _, p := range s.Spec.Ports {
				lists[name] = append(lists[name], p.Name)
			}
		}
		return lists
	}
	for name, m := range map[string]manifests{"kubernetes": read(t), "kubernetes-secure": secured(t)} {
		released, err := os.ReadFile("testdata/released/" + name + ".yaml")
		testkit.Must(t, err)
		for list, want := range addressable(decode(t, released)) {
			if got := addressable(m)[list]; len(got) < len(want) || !slices.Equal(got[:len(want)], want) {
				t.Errorf("%s: %s is %q, but the compatibility baseline has %q", name, list, got, want)
			}
		}
	}
}
