import type { ComponentChildren, VNode } from "preact";
import { Button } from "./parts";

interface Props {
  onBack?: () => void;
  onNext?: () => void;
  children: ComponentChildren;
}

export function Pager({ onBack, onNext, children }: Props): VNode {
  return (
    <footer class="pager">
      <small class="grows">{children}</small>
      {(onBack || onNext) && (
        <>
          <Button
            label="Previous page"
            icon="left"
            look="bare"
            disabled={!onBack}
            onClick={() => onBack?.()}
          />
          <Button
            label="Next page"
            icon="right"
            look="bare"
            disabled={!onNext}
            onClick={() => onNext?.()}
          />
        </>
      )}
    </footer>
  );
}
