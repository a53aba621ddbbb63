package kit

import "virtlvm/internal/record"

// Records returns the store of guest records on the shared storage.
func (d Deps) Records() record.Store { return record.Store{Engine: d.Engine, Root: d.Resolver.Root} }
