package s3

import (
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/awskeys"
)

func newKeys(source string) *awskeys.Keys {
	switch source {
	case config.CredentialsFromRole:
		return awskeys.FromRole()
	case config.CredentialsFromEnvironment:
		return awskeys.FromEnvironment()
	}
	return awskeys.FromFile(source, "")
}

// encryptionOf returns the encryption that uploads request, which may be nil.
func encryptionOf(l config.RemoteLocation) (e encrypt.ServerSide, err error) {
	switch l.Encryption {
	case config.EncryptionS3:
		e = encrypt.NewSSE()
	case config.EncryptionKMS:
		e, err = encrypt.NewSSEKMS(l.KMSKey, nil)
	}
	return e, err
}

// publicRegion matches the regions whose hosts are below amazonaws.com, and those in China.
var publicRegion = regexp.MustCompile(`^[a-z]{2}-[a-z]+-\d+$`)

// keepHost stops the library from replacing an Amazon host by one from its own table. That table has dual-stack names,
// which private endpoints may not serve, and sends the regions that it lacks to us-east-1.
func keepHost(c *minio.Client, l config.RemoteLocation) {
	var host string
	switch region := s3utils.GetRegionFromURL(*c.EndpointURL()); {
	case region != "" && (l.Region == "" || l.Region == region):
		host = l.Endpoint
	case l.Endpoint == "" && publicRegion.MatchString(l.Region) && !strings.HasPrefix(l.Region, "cn-"):
		host = "s3.dualstack." + l.Region + ".amazonaws.com"
	default:
		return
	}
	c.SetS3EnableDualstack(strings.Contains(host, ".dualstack."))
	if !strings.Contains(l.Bucket, ".") { // the library refuses such a name with this option
		c.SetS3TransferAccelerate(host) // its only effect is to select the host
	}
}
