package lookup

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestDocumentOfARenamedGuest(t *testing.T) {
	_, err := Host{Name: "kvm-a", Dir: t.TempDir()}.Document("vm1")
	assert.EqualError(t, err, "guest vm1 is not defined on kvm-a; it may just have been renamed; see 'virtlvm list'")
}
