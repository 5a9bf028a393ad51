package clitest

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/cluster"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A bundle has all files of the brokers that respond, the errors of the others, and no records.
func TestDebugBundle(t *testing.T) {
	t.Parallel()
	address, r := runBroker(t, map[string]string{"balsa.http.listen": "127.0.0.1:0", "balsa.log.level": "info"})
	c := commands{t, address}
	c.must("topic create orders -p 2")
	testkit.Must(t, c.client().ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Key: []byte("its-key-0815"), Value: []byte("its-value-4711")}).FirstErr())
	file := filepath.Join(t.TempDir(), "bundle.tar.gz")
	h := commands{t, ""} // it asks by HTTP only
	nobody := "127.0.0.1:1"
	h.must("debug bundle --http "+r.HTTPAddress()+","+nobody+" --output "+file, "1 of 2 brokers answered")
	if fi, err := os.Stat(file); err != nil || fi.Mode().Perm() != 0o600 {
		t.Errorf("%v %v", fi.Mode(), err)
	}
	f, err := os.Open(file)
	testkit.Must(t, err)
	defer f.Close()
	zip, err := gzip.NewReader(f)
	testkit.Must(t, err)
	content := map[string]string{}
	for archive := tar.NewReader(zip); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		testkit.Must(t, err)
		b, err := io.ReadAll(archive)
		testkit.Must(t, err)
		content[h.Name] = string(b)
		for _, secret := range []string{"its-key-0815", "its-value-4711"} {
			if strings.Contains(string(b), secret) {
				t.Errorf("%s has records", h.Name)
			}
		}
	}
	folder := "balsa-bundle/" + strings.ReplaceAll(r.HTTPAddress(), ":", "_") + "/"
	for name, has := range map[string]string{
		"healthz.txt": "ok", "readyz.txt": "ready", "config.json": `"num.partitions"`, "cluster.json": `"local_replicas"`,
		"metadata.json": `"orders"`, "raft.json": `"leader"`, "metrics.txt": "balsa_broker_ready 1", "goroutines.txt": "partition.(*Partition).run",
		"log.txt": "Member of the cluster",
	} {
		if !strings.Contains(content[folder+name], has) {
			t.Errorf("%s does not say %q: %.500s", name, has, content[folder+name])
		}
	}
	var m cluster.BundleManifest
	if err := json.Unmarshal([]byte(content["balsa-bundle/manifest.json"]), &m); err != nil || len(m.Brokers) != 2 {
		t.Fatalf("%v: %+v", err, m)
	}
	if got := m.Brokers[0]; got.Address != r.HTTPAddress() || len(got.Errors) != 0 || len(got.Files) != len(cluster.BundleFiles) {
		t.Errorf("%+v", got)
	}
	if got := m.Brokers[1]; got.Address != nobody || len(got.Files) != 0 || got.Errors["cluster.json"] == "" {
		t.Errorf("%+v", got)
	}

	c.must("debug bundle --output "+file+"3", "1 of 1 broker answered") // through the Kafka port
	config := filepath.Join(t.TempDir(), "client.properties")
	testkit.Must(t, os.WriteFile(config, []byte("bootstrap.servers="+address+"\n"), 0o600))
	h.must("debug bundle --client-config "+config+" --output "+file+"4", "1 of 1 broker answered") // the cluster, also without --brokers
	c.must("health", "ready")
	h.fails("debug bundle --http "+r.HTTPAddress()+" --output "+file, base.ExitUsage, "already exists")
	h.notes("debug bundle --http here -o json", "warning: --output names the archive")
	h.fails("debug bundle --http here --output "+file+"2", base.ExitUsage, "not HOST:PORT")
	h.fails("debug bundle --http "+nobody+" --output "+file+"2", base.ExitUnreachable, "no broker answers")
	if _, err := os.Stat(file + "2"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("an empty bundle stays: %v", err)
	}
}
