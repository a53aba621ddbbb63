package gueststate

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAccountsOfOtherDistributions(t *testing.T) {
	find := func(name string) (string, error) {
		if name == "qemu" || name == "tss" || name == "swtpm" {
			return name, nil
		}
		return "", errors.New("unknown user " + name)
	}
	for name, want := range map[string]string{"libvirt-qemu": "qemu", "swtpm": "swtpm"} {
		found, err := lookUp(name, find)
		require.NoError(t, err)
		assert.Equal(t, want, found)
	}
	_, err := lookUp("admin", find)
	require.EqualError(t, err, "unknown user admin")
}
