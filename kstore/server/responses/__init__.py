"""Parts of responses that several handlers share, in dependency order: failure, respond,
pending_response, new_producer_id, live_brokers, leader_hints, fetch_result, transaction_errors, assigned_topics,
problems."""
