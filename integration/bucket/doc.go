// Package bucket runs the tests of the object store against a real S3 server: SeaweedFS, which checks signatures, or
// the bucket that the flag -remote names.
package bucket
