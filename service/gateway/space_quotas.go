package gateway

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// QuotaEntity returns the stored form of the subject of a client quota.
func (s Space) QuotaEntity(e meta.QuotaEntity) (meta.QuotaEntity, error) {
	isReserved := e.User.Kind == meta.Named && (e.User.Name == "" || e.User.Name == meta.TeamDefaultUser)
	switch {
	case !s.IsTeam() || e == (meta.QuotaEntity{}): // The metadata refuses an empty entity.
		return e, nil
	case e.IP.Kind != meta.Absent:
		return e, refuse(kerr.ClusterAuthorizationFailed, "Only the cluster's administrators set quotas for addresses.")
	case isReserved:
		return e, refuse(kerr.InvalidRequest, "%q is not the name of a user.", e.User.Name)
	}
	return e.Qualified(s.vhost), nil
}

// LocalQuotaEntity is LocalName for the subject of a client quota.
func (s Space) LocalQuotaEntity(stored meta.QuotaEntity) (meta.QuotaEntity, bool) {
	if !s.IsTeam() {
		return stored, true
	}
	return stored.Local(), stored.VHost() == s.vhost
}
