package mirror

import (
	"errors"
	"net/http"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
)

// classify gives the refusal of a mirror route its exit code.
func classify(err error) error {
	switch {
	case api.HasStatus(err, http.StatusBadRequest):
		return base.WithCode(base.ExitUsage, err)
	case api.HasStatus(err, http.StatusNotFound): // base.WithAPI replaces the error of a broker without the route.
		return base.WithCode(base.ExitNotFound, err)
	case api.HasStatus(err, http.StatusServiceUnavailable):
		return base.WithCode(base.ExitUnreachable, err)
	}
	return err
}

// isTemporary reports whether a command that waits should repeat a failed request.
func isTemporary(err error) bool {
	if refusal, ok := errors.AsType[*api.Error](err); ok {
		// A status request fails with 409 while the cluster has no controller.
		return refusal.Status >= http.StatusInternalServerError || refusal.Status == http.StatusConflict
	}
	return base.ExitCode(err) == base.ExitUnreachable
}

func isUnknown(err error) bool {
	invalid, ok := errors.AsType[*config.Error](err)
	return ok && invalid.Unknown
}
