package migrate

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// virsh runs as root, on the word of people and hosts who are not.
func TestCheckURI(t *testing.T) {
	for uri, ok := range map[string]bool{
		"":                               true,
		"qemu+ssh://kvm-b/system":        true,
		"qemu+ssh://adm@kvm-b:22/system": true,
		"qemu+tls://10.0.0.2/system":     true,
		"qemu+tcp://[fd00::2]/system":    true,
		"qemu://kvm-b/system":            true,

		"qemu+ext:///system?command=/tmp/x":             false,
		"qemu+ssh://kvm-b/system?command=/tmp/x":        false,
		"qemu+ssh://kvm-b/system?netcat=/tmp/x":         false,
		"qemu+ssh://kvm-b/system?keyfile=/root/.ssh/id": false,
		"qemu+unix:///system?socket=/tmp/x":             false,
		"qemu+ssh://-oProxyCommand=x/system":            false,
		"qemu+ssh://-l@kvm-b/system":                    false,
		"qemu:///system":                                false,
		"test:///default":                               false,
		"--help":                                        false,
		"qemu+ssh://kvm-b/session":                      false,
		"%":                                             false,
	} {
		assert.Equal(t, ok, checkURI(uri) == nil, uri)
	}
}
