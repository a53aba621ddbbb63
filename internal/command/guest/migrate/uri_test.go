package migrate

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

func TestOnlyRootMigratesOutsideTheCluster(t *testing.T) {
	k := Migration{deps.Deps{URI: func(_ context.Context, host string) (string, error) {
		if host != "kvm-b" {
			return "", api.NewError(api.KindNotFound, "unknown host")
		}
		return "qemu+ssh://peer@192.0.2.2:2222/system?no_tty=1", nil
	}}}
	root := command.WithRoot(t.Context(), true)
	for uri, forAll := range map[string]bool{
		"":                                      true,
		"qemu+ssh://kvm-b/system":               true,
		"qemu+ssh://root@KVM-B:22/system":       true,
		"qemu+ssh://peer@192.0.2.2:2222/system": true,
		"qemu+tls://192.0.2.2/system":           true,
		"qemu+tcp://kvm-b:16509/system":         true,

		"qemu+ssh://elsewhere/system":         false,
		"qemu+ssh://kvm-b.example.com/system": false,
		"qemu+ssh://kvm-b@elsewhere/system":   false,
		"qemu+ssh://alice@kvm-b/system":       false,
		"qemu+ssh://root:word@kvm-b/system":   false,
		"qemu+ssh://kvm-b:2200/system":        false,
		"qemu+tcp://kvm-b:2222/system":        false,
	} {
		a := api.MigrateArgs{To: "kvm-b", URI: uri}
		assert.NoError(t, k.authorizeURI(root, a), uri)
		err := k.authorizeURI(t.Context(), a)
		if forAll {
			assert.NoError(t, err, uri)
		} else {
			assert.Equal(t, api.KindForbidden, api.KindOf(err), uri)
		}
	}
	assert.Error(t, k.authorizeURI(t.Context(), api.MigrateArgs{To: "elsewhere", URI: "qemu+ssh://elsewhere/system"}))
	for _, uri := range []string{
		"qemu+ssh://a@elsewhere@kvm-b/system",
		"qemu+ssh://kvm-b/system#x",
		"qemu+ssh://kvm-b/system?",
		"qemu+ssh://kvm-b/%73ystem",
	} {
		assert.Error(t, k.authorizeURI(root, api.MigrateArgs{To: "kvm-b", URI: uri}), uri)
	}
}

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
