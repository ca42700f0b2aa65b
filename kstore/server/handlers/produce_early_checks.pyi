from typing import final

@final
class EarlyChecks:
    def run(self) -> None: ...
