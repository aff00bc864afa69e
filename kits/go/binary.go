package ottla

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
)

// The broker for this platform and its checksum. A release adds a file for each platform that sets them.
var carriedBinary, carriedChecksum string

// Binary returns the path of the broker: $OTTLA_BIN, or else the one that this module carries,
// which it unpacks into the user's cache directory.
func Binary() (string, error) {
	if override := os.Getenv("OTTLA_BIN"); override != "" {
		return override, nil
	}
	if carriedBinary == "" {
		return "", fmt.Errorf("this module carries no ottla for %s/%s: set OTTLA_BIN", runtime.GOOS, runtime.GOARCH)
	}
	return unpackOnce()
}

var unpackOnce = sync.OnceValues(func() (string, error) {
	// In a shared temporary directory, another user could plant a program.
	cache, err := os.UserCacheDir()
	path := filepath.Join(cache, "ottla", carriedChecksum, "ottla")
	if runtime.GOOS == "windows" {
		path += ".exe"
	}
	if err == nil {
		err = unpack(path)
	}
	if err != nil {
		return "", fmt.Errorf("cannot unpack ottla: %w; set XDG_CACHE_HOME or HOME to a writable directory, or set OTTLA_BIN", err)
	}
	return path, nil
})

// unpack renames the file into place, because the tests of several packages run at once.
func unpack(path string) error {
	if isUnpacked(path) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	// A child that is forked meanwhile would hold the file open for writing, so that it could not be run.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	file, err := os.CreateTemp(filepath.Dir(path), "part-")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	_, err = file.WriteString(carriedBinary)
	if err = errors.Join(err, file.Chmod(0o700), file.Sync(), file.Close()); err != nil {
		return err
	}
	// Windows does not replace the copy that another package's tests already run.
	if err = os.Rename(file.Name(), path); err != nil && !isUnpacked(path) {
		return err
	}
	return nil
}

func isUnpacked(path string) bool {
	found, err := os.Stat(path)
	return err == nil && found.Size() == int64(len(carriedBinary))
}
