// Package compose checks docker-compose.yml with the library that docker compose is made of, and the files that its profiles
// mount. It is a module of its own, so that the product depends on none of that.
package compose

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"
)

func load(t *testing.T, profiles ...string) *types.Project {
	t.Helper()
	options, err := cli.NewProjectOptions([]string{filepath.Join("..", "..", "docker-compose.yml")}, cli.WithName("balsa"), cli.WithProfiles(profiles))
	if err != nil {
		t.Fatal(err)
	}
	project, err := options.LoadProject(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	return project
}

// The profiles add what they say, and nothing of it is there without them.
func TestProfiles(t *testing.T) {
	brokers := []string{"broker-1", "broker-2", "broker-3"}
	for _, c := range []struct {
		profiles []string
		more     []string
	}{
		{nil, nil},
		{[]string{"scale"}, []string{"broker-4"}},
		{[]string{"watch"}, []string{"grafana", "prometheus"}},
		{[]string{"scale", "watch"}, []string{"broker-4", "grafana", "prometheus"}},
	} {
		want := append(slices.Clone(brokers), c.more...)
		slices.Sort(want)
		got := load(t, c.profiles...).ServiceNames()
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("profiles %v: %v, want %v", c.profiles, got, want)
		}
	}
}

// Ports are for this host alone, each is taken once, and what is mounted is there.
func TestPortsAndMounts(t *testing.T) {
	taken := map[string]string{}
	for name, s := range load(t, "*").Services {
		for _, p := range s.Ports {
			if p.HostIP != "127.0.0.1" {
				t.Errorf("%s: port %s on %q", name, p.Published, p.HostIP)
			}
			if other := taken[p.Published]; other != "" {
				t.Errorf("%s and %s both take port %s", name, other, p.Published)
			}
			taken[p.Published] = name
			// From 32768 on, Linux gives ports to outgoing connections: such a one may be taken at any moment.
			if n, err := strconv.Atoi(p.Published); err != nil || n >= 32768 {
				t.Errorf("%s: port %s", name, p.Published)
			}
		}
		for _, v := range s.Volumes {
			if v.Type != types.VolumeTypeBind {
				continue
			}
			if _, err := os.Stat(v.Source); err != nil {
				t.Errorf("%s mounts %s: %v", name, v.Source, err)
			}
			if !v.ReadOnly {
				t.Errorf("%s may write to %s", name, v.Source)
			}
		}
	}
	if len(taken) != 22 {
		t.Errorf("%d ports: %v", len(taken), taken)
	}
}

// Brokers differ in their numbers only, and the fourth founds no cluster.
func TestBrokers(t *testing.T) {
	all := load(t, "scale").Services
	plain := func(number string) string {
		var out []string
		for _, arg := range all["broker-"+number].Command {
			if !strings.HasPrefix(arg, "--join=") && !strings.HasPrefix(arg, "--bootstrap-expect=") {
				arg = strings.NewReplacer("broker-"+number, "broker-N", "--node-id="+number, "--node-id=N").Replace(arg)
				for i, p := range all["broker-"+number].Ports {
					arg = strings.ReplaceAll(arg, p.Published, "HOSTPORT"+strconv.Itoa(i))
				}
				out = append(out, arg)
			}
		}
		return strings.Join(out, " ")
	}
	first := plain("1")
	for number, founds := range map[string]bool{"1": true, "2": true, "3": true, "4": false} {
		if got := plain(number); got != first {
			t.Errorf("broker %s: %s\nbroker 1: %s", number, got, first)
		}
		if got := all["broker-"+number].Ports[0].Published; got != hostPort(number) {
			t.Errorf("broker %s publishes its Kafka port as %s", number, got)
		}
		command := all["broker-"+number].Command
		if slices.Contains(command, "--bootstrap-expect=3") != founds || !founds && strings.Contains(strings.Join(command, " "), "bootstrap") {
			t.Errorf("broker %s: %q", number, command)
		}
	}
}

// Prometheus asks every broker, and Grafana's source is that Prometheus.
func TestWatching(t *testing.T) {
	project := load(t, "*")
	if promtool, err := exec.LookPath("promtool"); err != nil {
		t.Log("promtool is not here: it has not seen prometheus.yml")
	} else if out, err := exec.CommandContext(t.Context(), promtool, "check", "config", "--syntax-only", "prometheus.yml").CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
	var prometheus struct {
		Scrape []struct {
			Path   string                       `yaml:"metrics_path"`
			Static []struct{ Targets []string } `yaml:"static_configs"`
			DNS    []struct {
				Names []string
				Port  int
			} `yaml:"dns_sd_configs"`
		} `yaml:"scrape_configs"`
	}
	read(t, "prometheus.yml", &prometheus)
	var brokers []string
	for name := range project.Services {
		if strings.HasPrefix(name, "broker-") {
			brokers = append(brokers, name)
		}
	}
	slices.Sort(brokers)
	for _, path := range []string{"", "/metrics/kafka"} { // each broker is asked once for either
		var asked []string
		for _, job := range prometheus.Scrape {
			if job.Path != path {
				continue
			}
			for _, s := range job.Static {
				for _, target := range s.Targets {
					if host, port, _ := strings.Cut(target, ":"); port == "9644" {
						asked = append(asked, host)
					}
				}
			}
			for _, d := range job.DNS {
				if d.Port == 9644 {
					asked = append(asked, d.Names...)
				}
			}
		}
		slices.Sort(asked)
		if !slices.Equal(asked, brokers) {
			t.Errorf("for %q Prometheus asks %v, the brokers are %v", path, asked, brokers)
		}
	}
	var source struct {
		Datasources []struct{ UID, Type, URL string }
	}
	read(t, filepath.Join("grafana", "datasources", "prometheus.yml"), &source)
	if len(source.Datasources) != 1 || source.Datasources[0].URL != "http://prometheus:9090" || source.Datasources[0].Type != "prometheus" {
		t.Errorf("%+v", source)
	}
	var dashboards struct {
		Providers []struct {
			Options struct{ Path string }
		}
	}
	read(t, filepath.Join("grafana", "dashboards", "balsa.yml"), &dashboards)
	mounted := slices.ContainsFunc(project.Services["grafana"].Volumes, func(v types.ServiceVolumeConfig) bool {
		return len(dashboards.Providers) == 1 && v.Target == dashboards.Providers[0].Options.Path && filepath.Base(v.Source) == "grafana"
	})
	if !mounted {
		t.Errorf("the dashboards are not where Grafana looks: %+v", dashboards)
	}
}

// hostPort is where clients on the host find a broker.
func hostPort(number string) string {
	n, _ := strconv.Atoi(number)
	return strconv.Itoa(19091 + n)
}

func read(t *testing.T, name string, into any) {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(text, into); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
}
