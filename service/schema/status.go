package schema

import (
	"cmp"
	"context"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/schema/rest"
)

// answerAboutCluster handles the routes of kind rest.Cluster.
func (s *instance) answerAboutCluster(ctx context.Context, c *call) (any, error) {
	if err := s.session(nil, c).RequireUser(); err != nil {
		return nil, err
	}
	switch c.request.Path {
	case rest.ClusterIDPath:
		clusters := map[string]string{"kafka-cluster": s.o.Node.ClusterID(), "schema-registry-cluster": defaultGroup}
		return map[string]any{"scope": map[string]any{"path": []string{}, "clusters": clusters}}, nil
	case rest.VersionPath:
		return map[string]string{"version": s.o.Version, "commitId": s.o.Commit}, nil
	case rest.AdoptPath:
		if err := s.adopt(ctx, c, cmp.Or(c.request.Parameter("group"), defaultGroup)); err != nil {
			return nil, err
		}
	}
	view, err := s.catchUp(ctx)
	if err != nil {
		return nil, err
	}
	return api.RegistryStatus{
		Topic: s.o.Node.Config().SchemaTopic(), State: stateOf(view.Topic), Unreadable: view.State.Unreadable,
	}, nil
}
