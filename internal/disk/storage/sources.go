package storage

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
)

// Sources lists the paths of a disk's images and data files, top first, including those that only headers name.
// A missing or damaged image ends the chain.
func (s *Scanner) Sources(ctx context.Context, disk domain.Disk) ([]domain.Source, error) {
	chain, err := s.DiskChain(ctx, disk)
	if err != nil && !absent(err) && !disk.ChainEnd {
		return nil, err
	}
	sources := make([]domain.Source, len(chain))
	for i, layer := range chain {
		sources[i].Path, sources[i].Format = layer.Path, layer.Format
		if layer.DataFile != "" {
			sources[i].Data = &domain.Source{Path: layer.DataFile}
		}
	}
	return sources, nil
}

// DiskChain is Chain for the images that a disk declares.
func (s *Scanner) DiskChain(ctx context.Context, disk domain.Disk) ([]Layer, error) {
	declared := []api.Image{s.Image(disk.Source)}
	for _, source := range disk.Backing {
		declared = append(declared, s.Image(source))
	}
	return s.Chain(ctx, declared, disk.ChainEnd)
}
