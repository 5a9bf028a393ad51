package server

import (
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/s3"
	"github.com/balsa-broker/balsa/server/admin"
	"github.com/balsa-broker/balsa/service/backup"
	"github.com/balsa-broker/balsa/service/storemaint"
)

// openRemote returns the client of the object store, or nil if none is configured. It does not access the store, so the
// broker also starts while the store is down (safety rule T6).
func (s *Server) openRemote() (*remote.Client, error) {
	store, err := s.openStore()
	if store == nil {
		return nil, err
	}
	return remote.NewClient(store, remote.Options{
		ClusterID: func() string { return s.image().ClusterID },
		Timeout:   func() time.Duration { return s.config().RemoteTimeout() },
		Location:  s.o.Config.RemoteURL(),
		Logger:    loglevel.For(s.o.Logger, loglevel.Cluster),
	}), nil
}

// openStore returns the environment's object store, or else the configured one, or else nil.
func (s *Server) openStore() (remote.Store, error) {
	url := s.o.Config.RemoteURL()
	if s.env.Store != nil || url == "" {
		return s.env.Store, nil
	}
	location, err := config.ParseRemoteLocation(url)
	if err != nil {
		return nil, err
	}
	if location.Bucket == "" {
		return remote.NewDirectory(vfs.OS(), location.Directory), nil
	}
	if s.bucket, err = s3.Open(location, s.o.Config.RemoteCredentials()); err != nil {
		return nil, &SettingError{Flag: "set", Value: "balsa.remote.url", Problem: err.Error()}
	}
	return s.bucket, nil
}

// startRemote starts the services that use the object store. They also run without one, to explain that to users.
func (s *Server) startRemote(node *cluster.Node) {
	logger := loglevel.For(s.o.Logger, loglevel.Cluster)
	backups := backup.Start(node, backup.Options{
		Transactions: s.txn, Groups: s.groups, Queues: s.queues.Leaders, Schemas: s.schemas.Load(),
		Version: s.o.Version, Now: s.env.Now, Logger: logger,
	})
	s.backups.Store(backups)
	maintenance := storemaint.Start(node, storemaint.Options{Backups: backups.Claims(), Logger: logger})
	s.registry.MustRegister(backups, maintenance)
	s.storeMaintenance.Store(maintenance)
}

// backupRoutes provides /v1/backups and /v1/restore. It returns nil while the broker is starting.
func (s *Server) backupRoutes() admin.Backups {
	if b := s.backups.Load(); b != nil {
		return b
	}
	return nil
}

func (s *Server) closeRemote() {
	if k := s.storeMaintenance.Load(); k != nil {
		k.Close()
	}
	if b := s.backups.Load(); b != nil {
		b.Close()
	}
	if s.bucket != nil {
		s.bucket.Close()
	}
}
