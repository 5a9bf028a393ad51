package wire

// The calls that maintain the object store.
const (
	KindRemoteStatus  Kind = 120 // get the health of the object store as the receiver sees it
	KindRemoteCheck   Kind = 121 // run one step of a test of the object store
	KindRemoteObjects Kind = 122 // get the names of the objects that partitions refer to
)
