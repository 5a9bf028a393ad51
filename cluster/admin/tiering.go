package admin

import (
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/segment/remote"
)

// validateTiering checks that the cluster can tier a topic with the given settings.
func validateTiering(configs map[string]string, store *remote.Client) error {
	if !config.Tiered(configs) || store != nil {
		return nil
	}
	return &config.Error{
		Name: config.RemoteStorageEnable, Scope: config.ScopeTopic, Msg: remote.ErrNotConfigured.Error(),
	}
}
