"""Helpers for the tests of queues."""


def drain(queue):
    """Accepts the available jobs, and returns their offsets."""
    done = []
    for job in queue:
        with job:
            done.append(job.offset)
    return done


def failures(queue):
    return [(job.offset, job.delivery_count, job.is_rejected) for job in queue.failed()]
