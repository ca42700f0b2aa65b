// Copies the topic input to output, and ends at the first error. Arguments: BOOTSTRAP TOKEN_URL.
package main

import (
	"context"
	"encoding/json"
	"log"
	"net/http"
	"net/url"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func token(context.Context) (oauth.Auth, error) {
	address, err := url.Parse(os.Args[2])
	check(err)
	address.User = url.UserPassword("app", "secret")
	response, err := http.PostForm(address.String(), url.Values{"grant_type": {"client_credentials"}})
	if err != nil {
		return oauth.Auth{}, err
	}
	defer response.Body.Close()
	var granted struct {
		Token string `json:"access_token"`
	}
	err = json.NewDecoder(response.Body).Decode(&granted)
	return oauth.Auth{Token: granted.Token}, err
}

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(os.Args[1]), kgo.SASL(oauth.Oauth(token)), kgo.ConsumerGroup("copier"), kgo.ConsumeTopics("input"),
	)
	check(err)
	for {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		for _, record := range fetches.Records() {
			copied := &kgo.Record{Topic: "output", Value: record.Value}
			client.Produce(context.Background(), copied, func(_ *kgo.Record, err error) { check(err) })
		}
	}
}
