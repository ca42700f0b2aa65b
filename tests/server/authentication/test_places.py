"""The places of clients that have no principal yet."""

from functools import partial

from kstore.server.authentication.places import MAX_PLACES, Place, Places


def arrive(places: Places, count: int, evicted: list[Place]) -> list[Place]:
    arrived = [Place(places) for _ in range(count)]
    for place in arrived:
        place.evict = partial(evicted.append, place)
        places.waiting[place] = None
        places.grant()
    return arrived


def test_oldest_stalled_clients_make_room_for_the_latest_after_three_whole_seconds() -> None:
    places, evicted = Places(), []
    computing, first, second, *_, earlier, latest = arrive(places, MAX_PLACES + 2, evicted)
    computing.is_computing = True
    for _ in range(3):
        places.sweep(1000)
    assert evicted == []
    places.sweep(1000)
    assert evicted == [first, second]
    first.release()
    assert (earlier.granted.is_set(), latest.granted.is_set()) == (False, True)


def test_stalled_client_stays_while_no_other_waits() -> None:
    places, evicted = Places(), []
    arrive(places, MAX_PLACES, evicted)
    for _ in range(10):
        places.sweep(1000)
    assert evicted == []
