package cluster

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/segment/remote"
)

// validateTiering checks that the cluster can tier a topic with the given settings.
func validateTiering(img *meta.Image, configs map[string]string, store *remote.Client) error {
	if !config.Tiered(configs) {
		return nil
	}
	err := img.NeedsLevel(meta.RemoteLevel, "tiered topics") // rule T11
	if err == nil && store == nil {
		err = remote.ErrNotConfigured
	}
	if err != nil {
		return &config.Error{Name: config.RemoteStorageEnable, Scope: config.ScopeTopic, Msg: err.Error()}
	}
	return nil
}
