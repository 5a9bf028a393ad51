package rocketmq

import (
	"maps"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/integration/growth"
)

func TestEveryRequestSaysWhatStateItAdds(t *testing.T) {
	growth.RocketMQ.Check(t, slices.Collect(maps.Values(Requests())))
}
