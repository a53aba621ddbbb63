package savedmemory

import "virtlvm/internal/base/model"

// IsSaved reports whether a guest may still resume from memory that was saved with a volume. A lock for writing ends that.
func IsSaved(v model.Volume) bool { return markOf(v).state == stateSaved }
