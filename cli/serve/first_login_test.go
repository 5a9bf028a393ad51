package serve

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
)

func TestAddedListenerCutsOffNoOtherPort(t *testing.T) {
	dir := t.TempDir()
	testkit.Must(t, os.Chmod(dir, 0o750))
	b, err := config.NewBroker(map[string]string{
		"log.dirs": dir, "listeners": "PLAINTEXT://127.0.0.1:9092,SASL_PLAINTEXT://127.0.0.1:9093",
		config.ZeroMQListen: "127.0.0.1:5555", "balsa.rocketmq.listen": "127.0.0.1:9876",
	})
	testkit.Must(t, err)
	if err := checkFirstLogin(b); err != nil {
		t.Errorf("starting a new cluster: got %v, want no error", err)
	}

	_, err = datadir.Load(vfs.OS(), dir, 1)
	testkit.Must(t, err)
	const want = "balsa.zeromq.listen and balsa.rocketmq.listen"
	if err := checkFirstLogin(b); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("starting in an open cluster: got %v, want a refusal that names %s", err, want)
	}

	// This is how an earlier version has marked the directory of a broker with a login.
	testkit.Must(t, os.Chmod(dir, 0o700))
	if err := checkFirstLogin(b); err != nil {
		t.Errorf("upgrading a secured broker: got %v, want no error", err)
	}
}
