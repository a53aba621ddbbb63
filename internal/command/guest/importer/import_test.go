package importer

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/appliance"
)

func TestImportSimplifiesTheName(t *testing.T) {
	name, err := guestName(api.GuestImportArgs{}, appliance.Guest{Name: `Mail [prod], "old"`})
	require.NoError(t, err)
	assert.Equal(t, "Mail prod old", name)
}
