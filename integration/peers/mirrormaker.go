package peers

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/balsa-broker/balsa/internal/testkit/install"
)

const mirrorMakerVersion = "4.3.1"

// StartMirrorMaker starts MirrorMaker 2 with its files in dir, and returns at once. The settings are lines of its
// configuration file. The result has no nodes.
func StartMirrorMaker(ctx context.Context, dir string, settings ...string) (*Cluster, error) {
	if err := install.RequireTool("java", "Debian: apt-get install default-jre-headless"); err != nil {
		return nil, err
	}
	classPath, err := InstallJars(ctx, "mirrormaker-"+mirrorMakerVersion,
		"org.apache.kafka:connect-mirror:"+mirrorMakerVersion, "org.apache.kafka:connect-runtime:"+mirrorMakerVersion,
		"org.slf4j:slf4j-simple:1.7.36")
	if err != nil {
		return nil, err
	}
	config := filepath.Join(dir, "mirrormaker.properties")
	if err := os.WriteFile(config, []byte(strings.Join(settings, "\n")+"\n"), 0o644); err != nil {
		return nil, err
	}
	c := &Cluster{Version: "MirrorMaker " + mirrorMakerVersion}
	args := append(strings.Fields(kafkaJVM), "-cp", classPath, "org.apache.kafka.connect.mirror.MirrorMaker", config)
	if _, err := c.start(exec.Command("java", args...), filepath.Join(dir, "mirrormaker.log")); err != nil {
		return nil, fmt.Errorf("start MirrorMaker: %w", err)
	}
	return c, nil
}
