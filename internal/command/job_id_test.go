package command

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestKeyOfJob(t *testing.T) {
	for _, key := range []string{"kvm-a-7", "kvm-a.example.org-7"} {
		assert.Equal(t, key, KeyOfJob(key))
		assert.Equal(t, key, KeyOfJob(JobID(key, "m1")))
	}
}
