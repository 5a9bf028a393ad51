package kubernetes

import (
	"bytes"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/conda"
)

const (
	chart       = "../helm/balsa"
	plainValues = "--values=../helm/manifests.yaml"
	openValues  = "--values=testdata/open.yaml"
	anyImage    = "--set=image.repository=registry.test:5000/balsa"
	helmPackage = "kubernetes-helm==4.2.0"
)

var serverPackages = []string{"kubernetes-server==1.34.3", "kubernetes-client==1.34.3", "etcd==3.4.16"}

// TestPrerequisites lets internal/tools/check install the programs before it starts any test with timeouts.
func TestPrerequisites(t *testing.T) {
	conda.Bin(t, helmPackage)
	conda.Bin(t, serverPackages...)
}

// A program runs with only the given environment, so Helm and kubectl never see the user's own clusters.
type program struct {
	path string
	env  []string
}

// run returns the standard output. A warning from the API server is an error.
func (p program) run(t *testing.T, input string, args ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), p.path, args...)
	var stderr bytes.Buffer
	cmd.Env, cmd.Stdin, cmd.Stderr = append([]string{"GOGC=400"}, p.env...), strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil || strings.Contains(stderr.String(), "Warning: ") {
		err = fmt.Errorf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), err
}

func (p program) must(t *testing.T, input string, args ...string) string {
	t.Helper()
	out, err := p.run(t, input, args...)
	testkit.Must(t, err)
	return out
}

// helmAt returns Helm with the given home directory.
func helmAt(t *testing.T, home string) program {
	return program{filepath.Join(conda.Bin(t, helmPackage), "helm"), []string{"HOME=" + home}}
}

// templateArgs render the release "balsa" for the oldest supported Kubernetes, with values from the standard input.
var templateArgs = []string{"template", "balsa", chart, "--kube-version=v1.31.2-eks-7f9249a", openValues, "--values=-"}

func template(t *testing.T, values string, flags ...string) string {
	t.Helper()
	return helmAt(t, t.TempDir()).must(t, values, slices.Concat(templateArgs, flags)...)
}

func render(t *testing.T, values string, flags ...string) manifests {
	t.Helper()
	return decode(t, []byte(template(t, values, append(flags, anyImage)...)))
}
