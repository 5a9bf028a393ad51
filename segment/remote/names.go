package remote

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"strings"
	"time"
)

// The objects of a cluster:
//
//	CLUSTER/marker                                  renewed while the cluster runs
//	CLUSTER/marker-taken-by-OTHER                   exists if the cluster OTHER has taken over
//	CLUSTER/renewals/RANDOM                         renews a marker that the bucket does not allow to be replaced
//	CLUSTER/adopted/OTHER                           exists if this cluster has ever taken over from OTHER
//	CLUSTER/recovered-from/OTHER                    exists if this cluster had the ID OTHER before a recovery
//	CLUSTER/claims/OTHER.SEQUENCE.COUNT.RANDOM      lists objects of this cluster that OTHER needs
//	CLUSTER/topics/TOPIC/PARTITION/FROM-TO-RANDOM   records of a tiered topic
//	CLUSTER/pieces/DATE/RANDOM                      a part of a backup
//	CLUSTER/backups/TIME-RANDOM                     the manifest of a backup
//	CLUSTER/checks/BROKER-RANDOM                    written and deleted to test the store
//
// Only the marker is ever replaced. Every other name is used for one content only.

// maxNameBytes leaves room for a prefix within S3's limit of 1,024 bytes.
const maxNameBytes = 512

// Random returns the random part of a new name.
func Random() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:])
}

// TopicsPrefix, PiecesPrefix and BackupsPrefix start the names of a cluster's objects of each kind.
func TopicsPrefix(cluster string) string  { return cluster + "/topics/" }
func PiecesPrefix(cluster string) string  { return cluster + "/pieces/" }
func BackupsPrefix(cluster string) string { return cluster + "/backups/" }

func checksPrefix(cluster string) string   { return cluster + "/checks/" }
func adoptedPrefix(cluster string) string  { return cluster + "/adopted/" }
func claimsPrefix(cluster string) string   { return cluster + "/claims/" }
func renewalsPrefix(cluster string) string { return cluster + "/renewals/" }

func recoveredName(cluster, former string) string { return cluster + "/recovered-from/" + former }

// MarkerName returns the name of a cluster's marker.
func MarkerName(cluster string) string { return cluster + "/marker" }

func takenByPrefix(cluster string) string { return MarkerName(cluster) + "-taken-by-" }

// TopicObjectName returns the name of the object with a partition's offsets in [from, to).
func TopicObjectName(cluster string, topic [16]byte, partition int32, from, to int64, random uint64) string {
	return fmt.Sprintf("%s%x/%d/%020d-%020d-%016x", TopicsPrefix(cluster), topic, partition, from, to, random)
}

// BackupID returns the ID of a backup that started at the given time. IDs sort by time. The name of the backup's
// manifest is BackupsPrefix followed by the ID.
func BackupID(started time.Time, random uint64) string {
	return fmt.Sprintf("%s-%08x", started.UTC().Format("20060102T150405Z"), uint32(random))
}

// CheckName returns the name of an object with which a broker tests the store.
func CheckName(cluster string, broker int32, random uint64) string {
	return fmt.Sprintf("%s%d-%016x", checksPrefix(cluster), broker, random)
}

// ClusterOf returns the ID of the cluster that wrote an object.
func ClusterOf(name string) string {
	cluster, _, _ := strings.Cut(name, "/")
	return cluster
}

// ValidName returns ErrName unless name consists of elements that are made of letters, digits, '-', '_' and '.', and
// do not start with a dot. Names are also read from manifests, so they must not be able to leave a store's directory.
func ValidName(name string) error {
	if len(name) > maxNameBytes {
		return fmt.Errorf("%w: longer than %d bytes", ErrName, maxNameBytes)
	}
	for element := range strings.SplitSeq(name, "/") {
		if !validElement(element) {
			return fmt.Errorf("%w: %q", ErrName, name)
		}
	}
	return nil
}

// validPrefix is ValidName for the start of a name.
func validPrefix(prefix string) error {
	if prefix == "" {
		return nil
	}
	return ValidName(strings.TrimSuffix(prefix, "/"))
}

func validElement(element string) bool {
	return element != "" && element[0] != '.' && !strings.ContainsFunc(element, func(r rune) bool {
		letter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
		digit := '0' <= r && r <= '9'
		return !letter && !digit && r != '-' && r != '_' && r != '.'
	})
}
