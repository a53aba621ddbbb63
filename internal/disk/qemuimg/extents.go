package qemuimg

import (
	"encoding/json"
	"io"
)

// Extent is an entry in the output of "qemu-img map --output=json".
type Extent struct {
	Start, Length int64
	Depth         int
	Data, Zero    bool
	Present       bool   // the image at Depth has allocated it
	Offset        *int64 // in the file, unless the data is compressed or encrypted
}

// EachExtent visits the extents while run prints them, because a fragmented image has millions.
func EachExtent(run func(stdout io.Writer) error, visit func(Extent) error) error {
	out, in := io.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		in.CloseWithError(run(in))
	}()
	dec := json.NewDecoder(out)
	_, err := dec.Token()
	for err == nil && dec.More() {
		var e Extent
		if err = dec.Decode(&e); err == nil {
			err = visit(e)
		}
	}
	if err == nil {
		_, err = dec.Token()
	}
	if err == nil {
		_, err = io.Copy(io.Discard, out)
	}
	_ = out.Close() // stops the program after an error
	<-ended
	return err
}
