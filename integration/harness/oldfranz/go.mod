module github.com/balsa-broker/balsa/integration/harness/oldfranz

go 1.27.0

// Do not update: from 1.22 on, franz-go does not reuse the sequence numbers of a failed batch.
require github.com/twmb/franz-go v1.21.5

require (
	github.com/klauspost/compress v1.21.0 // indirect
	github.com/pierrec/lz4/v4 v4.1.35 // indirect
	github.com/twmb/franz-go/pkg/kmsg v1.13.1 // indirect
)
