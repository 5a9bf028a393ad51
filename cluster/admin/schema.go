package admin

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// checkSchemaTopic rejects a change of broker settings after which brokers would disagree on the registry's topic. The
// node is -1 for the whole cluster.
func checkSchemaTopic(node int32, set map[string]*string) error {
	if set[config.SchemaTopicSetting] == nil || node == -1 {
		return nil
	}
	const reason = config.SchemaTopicSetting + " can be set only for all brokers"
	return &meta.Error{Code: meta.ErrInvalid.Code, Message: reason}
}
