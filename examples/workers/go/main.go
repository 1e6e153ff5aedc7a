// This program handles each job of `ollie work --persistent --batch N` in a goroutine of its own.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"time"
)

type job struct {
	ID      string          `json:"id"`
	Payload json.RawMessage `json:"payload"`
}

func nap(payload json.RawMessage) (string, error) {
	var seconds float64
	if err := json.Unmarshal(payload, &seconds); err != nil {
		return "", err
	}
	time.Sleep(time.Duration(seconds * float64(time.Second)))
	return fmt.Sprintf("slept for %v s", seconds), nil
}

func handle(job job) map[string]string {
	result, err := nap(job.Payload)
	if err != nil {
		return map[string]string{"retry": job.ID, "reason": err.Error()}
	}
	return map[string]string{"ack": job.ID, "result": result}
}

func main() {
	jobs, answers := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var answering sync.Mutex
	var running sync.WaitGroup
	for {
		var next job
		if err := jobs.Decode(&next); err == io.EOF {
			break
		} else if err != nil {
			log.Fatal(err)
		}
		running.Go(func() {
			answer := handle(next)
			answering.Lock()
			defer answering.Unlock()
			if err := answers.Encode(answer); err != nil {
				log.Fatal(err)
			}
		})
	}
	running.Wait()
}
