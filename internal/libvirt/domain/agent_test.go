package domain

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestHasAgent(t *testing.T) {
	const channel = `<domstatus><domain><devices><channel type='unix'><target type='virtio' name='%s' state='%s'/></channel></devices></domain></domstatus>`
	for doc, want := range map[string]bool{
		strings.NewReplacer("%s' state='%s", "org.qemu.guest_agent.0' state='connected").Replace(channel):    true,
		strings.NewReplacer("%s' state='%s", "org.qemu.guest_agent.0' state='disconnected").Replace(channel): false,
		strings.NewReplacer("%s' state='%s", "com.redhat.spice.0' state='connected").Replace(channel):        false,
		"<domstatus>": false,
		"":            false,
	} {
		assert.Equal(t, want, HasAgent([]byte(doc)), doc)
	}
}
