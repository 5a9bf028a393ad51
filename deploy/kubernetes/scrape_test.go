package kubernetes

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

// The scrape jobs for Kubernetes find the port of every broker's pod that serves metrics, and no other, under the names that the alerts expect.
func TestScrapeJobs(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "prometheus", "kubernetes.yml"))
	if err != nil {
		t.Fatal(err)
	}
	var prometheus struct {
		ScrapeConfigs []struct {
			JobName        string `json:"job_name"`
			MetricsPath    string `json:"metrics_path"`
			RelabelConfigs []struct {
				SourceLabels []string `json:"source_labels"`
				Regex        string   `json:"regex"`
				Action       string   `json:"action"`
			} `json:"relabel_configs"`
		} `json:"scrape_configs"`
	}
	if err := yaml.Unmarshal(text, &prometheus); err != nil {
		t.Fatal(err)
	}
	pod := read(t).set.Spec.Template
	paths := map[string]string{}
	for _, job := range prometheus.ScrapeConfigs {
		paths[job.JobName] = job.MetricsPath
		for _, port := range pod.Spec.Containers[0].Ports {
			meta := map[string]string{"__meta_kubernetes_pod_container_port_name": port.Name}
			for name, value := range pod.Labels {
				meta["__meta_kubernetes_pod_label_"+regexp.MustCompile(`[^a-zA-Z0-9]`).ReplaceAllString(name, "_")] = value
			}
			kept := true
			for _, r := range job.RelabelConfigs {
				if r.Action != "keep" {
					continue
				}
				var values []string
				for _, l := range r.SourceLabels {
					values = append(values, meta[l])
				}
				kept = kept && regexp.MustCompile("^(?:"+r.Regex+")$").MatchString(strings.Join(values, ";"))
			}
			if want := port.Name == "http"; kept != want {
				t.Errorf("job %s: port %s is scraped: %v", job.JobName, port.Name, kept)
			}
		}
	}
	if len(paths) != 2 || paths["balsa"] != "" || paths["balsa-kafka"] != "/metrics/kafka" {
		t.Errorf("the alerts expect the jobs balsa and balsa-kafka: %v", paths)
	}
}

func TestScrapeLoginVerifiesTheNameOfTheService(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "prometheus", "login-kubernetes.yml"))
	if err != nil {
		t.Fatal(err)
	}
	var job struct {
		TLS struct {
			ServerName string `json:"server_name"`
		} `json:"tls_config"`
	}
	if err := yaml.Unmarshal(text, &job); err != nil {
		t.Fatal(err)
	}
	if want := read(t).set.Name + ".default.svc"; job.TLS.ServerName != want {
		t.Errorf("the login for pods verifies the name %q, want %q", job.TLS.ServerName, want)
	}
}
