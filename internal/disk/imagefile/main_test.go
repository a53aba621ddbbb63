package imagefile

import (
	"os"
	"testing"

	"virtlvm/test/fastluks"
)

func TestMain(m *testing.M) { os.Exit(fastluks.Run(m)) }
