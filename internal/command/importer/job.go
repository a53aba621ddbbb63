package importer

import (
	"slices"
	"strconv"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/job/step"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/qemuimg"
)

// copyStep is the number of the step that copies.
const copyStep = 3

func phase(step int) string {
	switch {
	case step < copyStep:
		return "checking"
	case step == copyStep:
		return "copying"
	}
	return "comparing"
}

func (p plan) steps(dst model.Volume) [][]string {
	var files []hostfile.File
	for _, image := range p.Images {
		files = append(files, image.Files()...)
	}
	return slices.Concat(
		[][]string{step.CheckStep(p.Images...), step.SameStep(dst)},
		step.WithFiles(p.copyAndCompare(), files...),
		[][]string{step.UnchangedStep(files...)},
	)
}

// copyAndCompare bypasses the page cache for volumes only, because not every file system supports direct I/O.
func (p plan) copyAndCompare() [][]string {
	if p.Bytewise {
		file := p.Images[0].File
		p.Images, p.Templates = []imagefile.Image{{File: file, Format: deps.FormatRaw}}, nil
		p.ToFormat, p.Size = deps.FormatRaw, deps.RoundUp(file.Size, deps.Sector)
	}
	var chain qemuimg.Node
	for _, t := range slices.Backward(p.Templates) {
		chain = volumeNode(t.Volume, t.Format, chain)
	}
	for _, image := range slices.Backward(p.Images) {
		chain = image.Node(chain)
	}
	src, format, dst := qemuimg.JSONName(chain), p.Images[0].Format, volumeNode(p.Volume, p.ToFormat, nil)
	convert := []string{"qemu-img", "convert", "-p", "-n", "-t", "none", "-f", format, "-O", p.ToFormat}
	if p.ToFormat == deps.FormatRaw {
		dst["size"] = p.Size            // the volume may be larger
		convert = append(convert, "-W") // parallel writes cannot fragment a raw volume
	}
	if p.Bandwidth > 0 {
		convert = append(convert, "-r", strconv.FormatInt(p.Bandwidth*deps.Mebibyte, 10))
	}
	return [][]string{
		append(convert, src, deps.Device(p.Volume)),
		{"qemu-img", "compare", "-p", "-f", format, "-F", p.ToFormat, src, qemuimg.JSONName(dst)},
	}
}

func volumeNode(volume, format string, backing qemuimg.Node) qemuimg.Node {
	n := qemuimg.Node{"driver": format, "file": qemuimg.Node{"filename": deps.Device(volume), "cache.direct": true}}
	if format == deps.FormatQcow2 {
		n["backing"] = backing
	}
	return n
}
