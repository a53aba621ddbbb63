package deps

import "virtlvm/internal/disk/copyplan"

// ThinSource is copyplan.ThinSource.
type ThinSource = copyplan.ThinSource
