// The holder of ../../lifetime.py.
package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"runtime"

	"example.com/ottla"
)

func main() {
	broker, err := ottla.Launch(ottla.Options{})
	if err != nil {
		log.Fatal(err)
	}
	dataDir := broker.Ready("data_dir")
	runtime.GC()
	fmt.Println(dataDir)
	_, _ = io.Copy(io.Discard, os.Stdin)
}
