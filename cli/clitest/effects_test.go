package clitest

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestYesSkipsThePreview(t *testing.T) {
	t.Parallel()
	fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	testkit.Must(t, err)
	t.Cleanup(fake.Close)
	fake.ControlKey(int16(kmsg.DescribeConfigs), func(kmsg.Request) (kmsg.Response, error, bool) {
		t.Error("the command reads the settings")
		return nil, nil, false
	})
	commands{t, fake.ListenAddrs()[0]}.must("topic alter t -c retention.ms=1000 --yes")
}
